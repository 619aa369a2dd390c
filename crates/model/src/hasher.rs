//! The hash function that reduces a state to a 64-bit fingerprint.

use std::hash::Hasher;

/// A folded multiply, as in wyhash: it multiplies into 128 bits, and XORs the two halves. The standard library's hasher
/// takes three times as long.
#[derive(Default)]
pub(crate) struct FoldHasher(u64);

impl FoldHasher {
    #[inline]
    fn add(&mut self, word: u64) {
        let product = u128::from(self.0.rotate_left(23) ^ word ^ 0x243f_6a88_85a3_08d3) * 0xa076_1d64_78bd_642f;
        self.0 = product as u64 ^ (product >> 64) as u64 ^ word.rotate_left(32);
    }
}

impl Hasher for FoldHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.add(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            self.add(rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }
}
