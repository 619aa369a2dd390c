//! Reads and changes a real server's data, as other programs do.

use redis::{Cmd, Connection, RedisError, RedisResult};

pub(crate) struct AdminClient(Connection);

impl AdminClient {
    /// Connects over a Unix socket.
    pub(crate) fn open(socket: &str) -> Result<Self, String> {
        let connection = redis::Client::open(format!("unix:{socket}")).and_then(|client| client.get_connection());
        connection.map(Self).map_err(told)
    }

    /// The value of a key and its time to live as `PTTL` reports it. For other types than strings, the type instead of
    /// the value.
    pub(crate) fn read_key(&mut self, key: &str) -> Result<Option<(String, i64)>, String> {
        self.read(key).map_err(told)
    }

    fn read(&mut self, key: &str) -> RedisResult<Option<(String, i64)>> {
        let mut pipeline = redis::pipe();
        let (kind, ttl): (String, i64) = pipeline.cmd("TYPE").arg(key).cmd("PTTL").arg(key).query(&mut self.0)?;
        Ok(match kind.as_str() {
            "none" => None,
            "string" => Some((redis::cmd("GET").arg(key).query(&mut self.0)?, ttl)),
            _ => Some((kind, ttl)),
        })
    }

    pub(crate) fn flush(&mut self) -> Result<(), String> {
        self.run(&redis::cmd("FLUSHALL"))
    }

    pub(crate) fn set(&mut self, key: &str, value: &str, ttl_ms: Option<u64>) -> Result<(), String> {
        let mut cmd = redis::cmd("SET");
        cmd.arg(key).arg(value);
        if let Some(ttl_ms) = ttl_ms {
            cmd.arg("PX").arg(ttl_ms);
        }
        self.run(&cmd)
    }

    /// Makes the key a list, which no lock is.
    pub(crate) fn set_list(&mut self, key: &str) -> Result<(), String> {
        self.delete(key)?;
        self.run(redis::cmd("RPUSH").arg(key).arg("x"))
    }

    pub(crate) fn delete(&mut self, key: &str) -> Result<(), String> {
        self.run(redis::cmd("DEL").arg(key))
    }

    /// Makes the server run out of memory, or gives it as much as there is.
    pub(crate) fn set_out_of_memory(&mut self, is_full: bool) -> Result<(), String> {
        let bytes = if is_full { "1" } else { "0" };
        self.run(redis::cmd("CONFIG").arg("SET").arg("maxmemory").arg(bytes))
    }

    fn run(&mut self, cmd: &Cmd) -> Result<(), String> {
        cmd.exec(&mut self.0).map_err(told)
    }
}

fn told(error: RedisError) -> String {
    error.to_string()
}
