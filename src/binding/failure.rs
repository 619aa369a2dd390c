//! The error of a node as an object for JavaScript, so that its advice does not depend on the wording of a message.

use napi_derive::napi;
use quorlock_core::{NodeError, Symptom};

/// Why a node cannot be used. `crates/core/src/error.rs` explains the values.
#[napi(object)]
pub struct NodeFailure {
    /// The error code that users see.
    pub code: String,
    pub message: String,
    #[napi(ts_type = "'unresolved' | 'refused' | 'notAccepted' | 'notAllowed' | 'silent' | 'closed' \
        | 'tooManyClients' | 'keyDenied' | 'sharded'")]
    pub symptom: Option<String>,
    /// The port, if this is a failure to connect to a node's configured address on this machine.
    pub loopback_port: Option<u16>,
}

impl From<&NodeError> for NodeFailure {
    fn from(error: &NodeError) -> Self {
        Self {
            code: error.kind.name().to_owned(),
            message: error.message.to_string(),
            symptom: error.symptom.map(|symptom| symptom_name(symptom).to_owned()),
            loopback_port: error.loopback_port,
        }
    }
}

fn symptom_name(symptom: Symptom) -> &'static str {
    match symptom {
        Symptom::Unresolved => "unresolved",
        Symptom::Refused => "refused",
        Symptom::NotAccepted => "notAccepted",
        Symptom::NotAllowed => "notAllowed",
        Symptom::Silent => "silent",
        Symptom::Closed => "closed",
        Symptom::TooManyClients => "tooManyClients",
        Symptom::KeyDenied => "keyDenied",
        Symptom::Sharded => "sharded",
    }
}
