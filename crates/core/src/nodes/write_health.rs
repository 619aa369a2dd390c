//! Whether a node that is connected also grants locks, as its replies to acquires and write probes show.
//!
//! No vote depends on this. It decides what clients are told, which nodes have the remote queues, and how often held
//! locks retry. `engine/write_probe.rs` sends the probes.

use crate::error::{NodeError, NodeErrorKind};

/// What is known about the writes on one node.
///
/// An error may concern a single key or a single command, and its wording differs between servers and proxies. So only
/// the few errors that are known to concern the whole server begin a *refusal* by themselves. For all others, a probe
/// decides. Any granted lock or probe ends the refusal.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct WriteHealth {
    refusal: Option<NodeError>,
    probes: Probes,
    /// The best result so far in the set of probes whose replies are arriving. A set has a probe for each key prefix.
    best_in_set: Option<ProbeResult>,
}

/// What a probe, or a whole set of them, has shown.
#[derive(Clone, Debug, Hash)]
pub(crate) enum ProbeResult {
    /// The ACL denies the probe's key, so it shows nothing about other keys.
    Denied,
    Failed(NodeError),
    /// The probe has failed with its connection, or has met that of another process.
    Unknown,
    Granted,
}

impl ProbeResult {
    /// The result with the highest rank stands for the whole set, so one prefix that may work prevents a refusal.
    fn rank(&self) -> u8 {
        match self {
            Self::Denied => 0,
            Self::Failed(_) => 1,
            Self::Unknown => 2,
            Self::Granted => 3,
        }
    }
}

/// What the latest sets of probes have shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Probes {
    /// There has been none, or something was granted since the last that failed.
    #[default]
    Passing,
    /// The last has failed, and this many in a row have done so on the present connection, which may be none yet.
    Failing(u32),
    /// The ACL denies the keys of all probes.
    Denied,
}

impl WriteHealth {
    /// The error with which the node refuses all locks, if it does.
    pub(crate) fn refusal(&self) -> Option<&NodeError> {
        self.refusal.as_ref()
    }

    /// Whether the node refuses, and a probe could show that this has ended.
    pub(crate) fn needs_probe(&self) -> bool {
        self.refusal.is_some() && self.probes != Probes::Denied
    }

    /// How many sets of probes in a row have failed on the present connection, with no lock granted in between.
    pub(crate) fn failed_probes(&self) -> u32 {
        if let Probes::Failing(count) = self.probes { count } else { 0 }
    }

    /// A refusal outlasts its connection, until a lock or a probe shows that it has ended.
    pub(crate) fn on_connected(&mut self) {
        self.best_in_set = None;
        if let Probes::Failing(count) = &mut self.probes {
            *count = 0;
        }
    }

    pub(crate) fn on_lock_granted(&mut self) {
        self.refusal = None;
        if self.probes != Probes::Denied {
            self.probes = Probes::Passing;
        }
    }

    pub(crate) fn on_lock_failed(&mut self, error: &NodeError) {
        // Without a probe, a generic error of a lock is the best evidence that there is.
        let is_last_resort = self.probes == Probes::Denied && error.kind == NodeErrorKind::CommandFailed;

        if error.concerns_whole_server() || is_last_resort {
            self.refusal = Some(error.clone());
        }
    }

    pub(crate) fn on_probe_result(&mut self, result: ProbeResult) {
        self.best_in_set = self.best_in_set.take().into_iter().chain([result]).max_by_key(ProbeResult::rank);
    }

    pub(crate) fn on_probe_set_finished(&mut self) {
        match self.best_in_set.take().unwrap_or(ProbeResult::Unknown) {
            ProbeResult::Unknown => {}
            ProbeResult::Denied => {
                // A refusal that only probes have shown must not outlive them, because nothing else might end it.
                if let Probes::Failing(_) = self.probes {
                    self.refusal.take_if(|refusal| !refusal.concerns_whole_server());
                }
                self.probes = Probes::Denied;
            }
            ProbeResult::Failed(error) => {
                self.refusal = Some(error);
                self.probes = Probes::Failing(self.failed_probes().saturating_add(1));
            }
            ProbeResult::Granted => {
                self.refusal = None;
                self.probes = Probes::Passing;
            }
        }
    }
}
