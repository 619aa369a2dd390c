//! A part of a state that several states share.

use std::cell::OnceCell;
use std::hash::{BuildHasher, Hash, Hasher};
use std::ops::Deref;
use std::rc::Rc;

use foldhash::quality::FixedState;

/// A value that is copied only when it is changed, and hashed only once for all states that share it.
#[derive(Clone)]
pub(crate) struct Shared<T>(Rc<(T, OnceCell<u64>)>);

impl<T: Clone> Shared<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Rc::new((value, OnceCell::new())))
    }

    /// Returns the value for changing it, after copying it if another state shares it.
    pub(crate) fn make_mut(&mut self) -> &mut T {
        let (value, hash) = Rc::make_mut(&mut self.0);
        hash.take();
        value
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<T: Hash> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let (value, hash) = &*self.0;
        let hash = hash.get_or_init(|| FixedState::default().hash_one(value));
        state.write_u64(*hash);
    }
}
