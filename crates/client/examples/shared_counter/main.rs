//! Repeatedly increments a counter in a file, under a lock that it can share with Node.js processes.
//!
//! ```text
//! cargo run --package quorlock-client --example shared_counter -- <key> <file> <times> <port of a Redis server>...
//! ```

mod redlock;

use std::error::Error;
use std::fs;
use std::time::Duration;

use redlock::Redlock;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [key, file, times, ports @ ..] = &args[..] else {
        return Err("give a key, a file, a number and ports".into());
    };

    let hosts = ports.iter().map(|port| Ok(("127.0.0.1".to_owned(), port.parse()?)));
    let redlock = Redlock::new(&hosts.collect::<Result<Vec<_>, Box<dyn Error>>>()?, Duration::from_secs(60))?;

    let mut increments_left: u32 = times.parse()?;
    while increments_left > 0 {
        let lock = redlock.acquire(key, Duration::from_secs(5)).await.ok_or("no lock within a minute")?;
        let count: u32 = fs::read_to_string(file)?.trim().parse()?;
        tokio::time::sleep(Duration::from_millis(1)).await;

        // If the lock was lost in the meantime, the value may be stale, so start over.
        if !lock.remaining().is_zero() {
            fs::write(file, (count + 1).to_string())?;
            increments_left -= 1;
        }
    }
    Ok(())
}
