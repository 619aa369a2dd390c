//! The invariants that the simulator checks in each history, by the names under which it reports them.
//!
//! In 3 of 10 histories, the faults go beyond Redlock's assumptions: the clocks of servers jump, and keys are deleted.
//! A key may then have two holders, so `quorum_holds_key`, `mutual_exclusion`, `tokens_increase` and `ttl_held` are not
//! checked. `no_stranger_in_transit` excuses such a second holder beside the sender or the receiver, but none between
//! them. In a third of those histories, servers also lose their fences, so `tokens_unique` is not checked either.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A single violation is a bug, in the engine or in the check. A call that never ends breaks such a rule.
    Safety,
    /// Whether a call is served, how soon, in which order and with which error, and what is lost or left behind.
    Service,
}

pub(crate) struct Rule {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) description: &'static str,
}

const fn safety(name: &'static str, description: &'static str) -> Rule {
    Rule { name, kind: Kind::Safety, description }
}

const fn service(name: &'static str, description: &'static str) -> Rule {
    Rule { name, kind: Kind::Service, description }
}

pub(crate) const RULES: &[Rule] = &[
    safety("quorum_holds_key", "A quorum of servers holds the key of a valid lock until its validity ends."),
    safety(
        "mutual_exclusion",
        "A key, or a permit of a semaphore, has at most one valid holder, unless all of its holders are shared.",
    ),
    safety(
        "key_outlives_holder",
        "As long as no server loses keys, a quorum keeps the key of a holder that has died until its validity ends, \
         even if its process has run the exit hook.",
    ),
    safety("tokens_increase", "Each holder of a key gets a larger fencing token than all earlier holders."),
    safety("tokens_unique", "No two holders of a key get the same fencing token."),
    safety(
        "quorum_holds_ticket",
        "As long as no server loses keys, a transfer succeeds only if a quorum has its ticket for the whole ttl.",
    ),
    safety("ticket_single_use", "A ticket is redeemed at most once, unless a server gets it back from a snapshot."),
    safety(
        "no_stranger_in_transit",
        "Nobody else acquires a key between its transfer and the redemption of the ticket on the servers, unless a \
         server gets the ticket back from a snapshot.",
    ),
    safety("one_answer", "Each acquire, cancellation, extension and release gets exactly one answer."),
    safety(
        "renewals_stop",
        "A lock is not renewed beyond `maxHold`, nor for long after its event loop has been blocked for \
         `stallLimit`.",
    ),
    safety("cancel_is_final", "A cancelled call never acquires the lock."),
    safety(
        "loss_detected",
        "Once the replies show that too few nodes hold the key for a quorum, the holder knows that the lock is \
         lost.",
    ),
    safety("ttl_held", "Nobody acquires a lock with `holdForTtl` until its ttl has passed since the grant."),
    safety(
        "expires_after_crash",
        "If a process dies, its lock expires within the holder's own ttl, even if the lock was handed over by a \
         call with a longer ttl.",
    ),
    safety(
        "version_barrier_honoured",
        "No lock is acquired while a newer protocol version has set the version barrier.",
    ),
    safety("no_leaks", "Each history ends, and leaves no call, slot, local queue or timer in an engine."),
    safety("liveness", "Once the faults have ended and a quorum works, each process can acquire each key."),
    safety("determinism", "The same seed gives the same history."),
    service(
        "ticket_honoured",
        "Without faults, a valid lock can be transferred. The only receiver of a fresh ticket redeems it, also \
         through a short stall or an orderly rollout.",
    ),
    service(
        "job_runs",
        "Of several simultaneous calls with little or no wait, one gets the lock and the others are refused, even if \
         the votes are split.",
    ),
    service(
        "busy_is_true",
        "A call is told that its key is busy only if, during that call, its process has held the key, a quorum has \
         named the holder, or a lock has outlasted a round during a fault. For a semaphore, that goes for every \
         permit. For a reader, a waiting writer counts too, but no other reader. A waiter that is no try-lock may \
         also go by a queue, but not if half of a semaphore is free.",
    ),
    service(
        "no_jam",
        "In a stream of try-locks for one key from several zones, each call gets the lock or is refused, with at most \
         one and a half rounds for each call.",
    ),
    service(
        "bounded_wait",
        "Each call acquires its lock or fails within its wait time, plus a few round timeouts. A call that tries \
         only once may also wait for the attempts queued before it.",
    ),
    service(
        "local_fairness",
        "The waiters of one process acquire a lock in order, and hand it over to each other for at most one time \
         slice (`handoverLimit`).",
    ),
    service("errors_explained", "A failed call reports the vote of each node, and its error agrees with those votes."),
    service(
        "busy_means_rival",
        "A call is told that its key is busy only if it has met a holder, a ticket, a leftover key, a queue, or an \
         attempt of its own process that has met no fault. An earlier call of its process that waits for another, \
         taken key also counts, unless an outage was known when the later call began.",
    ),
    service(
        "unavailable_means_fault",
        "Without faults, no call is told that the nodes are unavailable, except after a split vote or a very short \
         wait.",
    ),
    service(
        "reclaim_keeps_locks",
        "No lock is lost because the only node restarts, because nodes reply later than `nodeTimeout`, or because \
         an exclusive waiter sets an intent lock.",
    ),
    service("no_false_loss", "As long as no server loses keys, no holder is told that its lock has lost the quorum."),
    service(
        "order",
        "Without faults, each other process acquires a contended key at most once before a waiting process does. \
         The first holder may acquire it 16 more times.",
    ),
    service(
        "starvation",
        "Even with faults, a waiting process is overtaken for a contended key at most 14 times per other process. A \
         call for several keys may first lose two rounds to a process that is cut off from a node.",
    ),
    service(
        "succession",
        "A contended key stays free for at most 25 ms or 4 round trips, and as long again for each process that \
         pauses or dies. A blocked event loop may delay the next holder by 350 ms.",
    ),
    service(
        "free_keys_stay_usable",
        "A call for several keys that waits for a long holder of one of them holds up calls for the others for less \
         than two seconds.",
    ),
    service(
        "several_keys_are_served",
        "A call for several keys does not starve behind steady calls for its single keys, in whichever processes \
         they are.",
    ),
    service(
        "writers_are_served",
        "An exclusive call for one key does not starve behind steady shared calls for several keys, in whichever \
         processes they are.",
    ),
    service(
        "burst_is_served",
        "A burst of calls that slow servers can handle within half of its wait is served in full.",
    ),
    service(
        "slow_is_not_dead",
        "While a quorum of servers answers within a round's timeout, and none is quarantined or overloaded, a call \
         with the default wait gets a key that nobody holds or awaits.",
    ),
    service(
        "no_lost_rounds",
        "A round that cannot win, because too many nodes are down, is not sent to the healthy ones.",
    ),
    service(
        "crowd_is_served",
        "A free key is granted within 20 round trips while calls keep arriving, even if each is cancelled at the same \
         age. Readers among writers may take 50. Calls that have to poll get it before they are cancelled.",
    ),
    service(
        "bounded_cost",
        "However many calls wait for a key, each grant costs at most 20 requests, plus 2 for each process.",
    ),
    service("progress", "A key or a permit does not stay free for long while a call waits for it."),
    service(
        "as_good_as_new",
        "Half a minute after a permission has come back or the round trips have changed, an old process fails no \
         more calls than a new one, and its median wait is at most twice as long.",
    ),
    service("no_keys_left", "At the end of a history, no server has a lock key or a used ticket."),
];

/// Returns the kind of the rule with this name.
pub(crate) fn kind_of(name: &str) -> Kind {
    let rule = RULES.iter().find(|rule| rule.name == name);
    rule.unwrap_or_else(|| panic!("the rule {name} is missing from RULES")).kind
}
