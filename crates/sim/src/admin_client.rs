//! A plain Redis client with which the differential test inspects and changes a real server, as another program would.

use redis::{Cmd, Connection, RedisResult};

/// A blocking connection. Its errors are strings, because the differential test only prints them.
pub(crate) struct AdminClient(Connection);

impl AdminClient {
    /// Connects to the Unix socket at this path.
    pub(crate) fn open(socket: &str) -> Result<Self, String> {
        let connection = redis::Client::open(format!("unix:{socket}")).and_then(|client| client.get_connection());
        connection.map(Self).map_err(|error| error.to_string())
    }

    /// Returns a key's value and its `PTTL`, or `None` if the key does not exist. If the key is not a string, the name
    /// of its type stands in for the value.
    pub(crate) fn read_key(&mut self, key: &str) -> Result<Option<(String, i64)>, String> {
        self.query_key(key).map_err(|error| error.to_string())
    }

    fn query_key(&mut self, key: &str) -> RedisResult<Option<(String, i64)>> {
        let mut pipeline = redis::pipe();
        let (key_type, ttl_ms): (String, i64) =
            pipeline.cmd("TYPE").arg(key).cmd("PTTL").arg(key).query(&mut self.0)?;

        Ok(match key_type.as_str() {
            "none" => None,
            "string" => Some((redis::cmd("GET").arg(key).query(&mut self.0)?, ttl_ms)),
            _ => Some((key_type, ttl_ms)),
        })
    }

    /// Deletes all keys.
    pub(crate) fn flush(&mut self) -> Result<(), String> {
        self.execute(&redis::cmd("FLUSHALL"))
    }

    pub(crate) fn set(&mut self, key: &str, value: &str, ttl_ms: Option<u64>) -> Result<(), String> {
        let mut command = redis::cmd("SET");
        command.arg(key).arg(value);
        if let Some(ttl_ms) = ttl_ms {
            command.arg("PX").arg(ttl_ms);
        }
        self.execute(&command)
    }

    /// Replaces the key with a Redis list, which is the wrong type for a lock.
    pub(crate) fn set_list(&mut self, key: &str) -> Result<(), String> {
        self.delete(key)?;
        self.execute(redis::cmd("RPUSH").arg(key).arg("x"))
    }

    pub(crate) fn delete(&mut self, key: &str) -> Result<(), String> {
        self.execute(redis::cmd("DEL").arg(key))
    }

    /// Limits the server's memory to one byte, or removes the limit.
    pub(crate) fn set_out_of_memory(&mut self, is_out_of_memory: bool) -> Result<(), String> {
        let max_memory = if is_out_of_memory { "1" } else { "0" };
        self.execute(redis::cmd("CONFIG").arg("SET").arg("maxmemory").arg(max_memory))
    }

    fn execute(&mut self, command: &Cmd) -> Result<(), String> {
        command.exec(&mut self.0).map_err(|error| error.to_string())
    }
}
