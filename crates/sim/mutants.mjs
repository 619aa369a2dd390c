// Mutants: mistakes that a lock client or its scripts could plausibly make. They test the tests, because the simulator
// or the model checker must report a broken invariant for each of them. `scripts/support/mutants.mjs` plants them in a
// copy of the core.
//
// An entry is a sentence that describes the mistake, followed by one or more edits. An edit consists of a file in
// `crates/core/src`, a quote from that file, and the code that replaces it. The quote must be a whole expression or
// statement, and must occur exactly once in the file. Its indentation and line breaks do not matter.

/** The expression that picks the clock on which the next token range is based. */
const medianClock = 'own_clock.clamp(clock_at(last_index / 2), clock_at(clocks.len() / 2))'
/** For how long a restarted server does not count for extensions. */
const longestRound = 'MAX_ROUND_DURATION + self.drift(MAX_ROUND_DURATION)'
/** The loop that dequeues the waiters which the engine then enqueues again under its new channel. */
const dequeueWaiters = `for &call in &waiters {
  if let Some(SlotState::Acquiring(acquisition)) = self.slots.get_mut(call) {
    acquisition.dequeue_remote(&mut self.context);
  }
}`

export const mutants = {
  TokenAtFenceAccepted: [
    'A server accepts a token range that starts at its fence rather than above it.',
    ['memory_server.rs', 'tokens.first > self.fence(key)', 'tokens.first >= self.fence(key)'],
  ],
  MixedTallies: [
    'Votes for an earlier token range are tallied together with votes for the current one.',
    [
      'redlock/round.rs',
      'self.tally = self.tally.refusals_only();',
      `let earlier = self.tally.clone();
      self.tally = self.tally.refusals_only();
      for node in earlier.nodes_with_tokens().iter() {
        self.tally.record(node, earlier.votes()[node].granted, KeyMask::NONE, None);
        self.tally.votes[node].tokens_recorded = lock.keys.mask();
      }`,
    ],
  ],
  DeadlineFromReply: [
    'Validity is measured from the reply rather than from the request.',
    [
      'redlock/round.rs',
      'self.sent_at + context.config.validity(self.ttl)',
      'context.now + context.config.validity(self.ttl)',
    ],
    [
      'redlock/replication/replies.rs',
      'progress.acknowledge(&request, seq);',
      `let rtt = context.now.saturating_duration_since(request.sent_at);
      let valid_until = request.valid_until.map(|until| if request.is_extension { until + rtt } else { until });
      progress.acknowledge(&InFlight { valid_until, ..request }, seq);`,
    ],
  ],
  OneAckExtend: [
    'An acknowledgement from a single node is enough to extend a lease.',
    [
      'redlock/replication/mod.rs',
      '(0..self.progress.len()).filter(has_acked).count() >= context.quorum()',
      '(0..self.progress.len()).any(|node| has_acked(&node))',
    ],
    [
      'redlock/lease.rs',
      'self.deadline = self.lock.quorum_valid_until.min(valid_from + context.config.validity(self.ttl));',
      `self.lock.quorum_valid_until = valid_from + context.config.validity(self.ttl);
      self.deadline = self.lock.quorum_valid_until;`,
    ],
  ],
  ResumeAfterDeadline: [
    'An extension that succeeds after the deadline makes the handle valid again.',
    ['redlock/lease.rs', 'context.now >= self.deadline', 'false'],
  ],
  ShortQuarantine: [
    'The quarantine allows neither for rounds in flight nor for uptimes being reported in whole seconds.',
    [
      'nodes/trust.rs',
      'key_lifetime + fence_margin + UPTIME_RESOLUTION',
      'key_lifetime + fence_margin - MAX_ROUND_DURATION',
    ],
  ],
  QuarantineWithoutSkew: [
    'The quarantine allows neither for rounds in flight nor for skew between wall clocks.',
    ['nodes/trust.rs', 'if self.fencing { FENCE_SKEW_MARGIN } else { Duration::ZERO }', 'Duration::ZERO'],
    ['nodes/trust.rs', 'self.max_key_lifetime(ttl + MAX_ROUND_DURATION)', 'self.max_key_lifetime(ttl)'],
  ],
  ForeignFenceAck: [
    'A server records a new token range for an id that does not hold the lock.',
    [
      'memory_server.rs',
      'if !is_owner { return KeyReply::Refused; }',
      `if !is_owner {
        if !self.is_above_fence(key, tokens) {
          return KeyReply::TokensRejected(TokenRejection { fence: self.fence(key), clock: None });
        }
        if self.is_oom {
          return out_of_memory();
        }
        self.set_fence(now_us, key, tokens);
        return KeyReply::Granted;
      }`,
    ],
  ],
  ClockIgnored: [
    'A server records the tokens of an acquire no matter how far they are from its clock.',
    ['memory_server.rs', 'tokens.first.abs_diff(now_us) <= MAX_TOKEN_SKEW_US', 'true'],
  ],
  OwnClockFollowed: [
    'The client bases its tokens on its own clock, and ignores the clocks that the nodes report.',
    ['acquire/fencing.rs', medianClock, 'own_clock'],
  ],
  LatestClockFollowed: [
    'The client bases its tokens on the reported clock that is furthest ahead.',
    ['acquire/fencing.rs', medianClock, 'clock_at(last_index)'],
  ],
  OneClockFollowed: [
    'The client bases its tokens on the clock of whichever node replies first.',
    ['acquire/fencing.rs', medianClock, 'own_clock.clamp(clock_at(0), clock_at(last_index))'],
    ['acquire/fencing.rs', 'is_clock_reliable && !may_be_outvoted && is_fence_reliable', 'true'],
  ],
  FenceAtFirst: [
    'A server sets its fence to the first token of a range rather than the last.',
    ['memory_server.rs', '(tokens.last, expiry)', '(tokens.first, expiry)'],
  ],
  ReusedId: [
    'A new round reuses a lock id for which a release has already been sent.',
    ['redlock/context.rs', 'LockId::from_bits(high_bits, low_bits)', 'LockId::from_bits(0, self.id_entropy)'],
  ],
  HoldForTtlIgnored: [
    'A lock that should be kept until its ttl has passed is released at once.',
    ['engine/handover.rs', '!lease.must_be_held_for_ttl(self.context.now())', 'true'],
  ],
  ReleasedAtExit: [
    'A process that exits releases the locks of holders that are still working.',
    ['engine/mod.rs', 'self.let_expire(platform, call);', 'self.hold_for_ttl(platform, call);'],
  ],
  ShortenedAtExit: [
    'A process that exits undoes the renewals of a lock with `holdForTtl` whose holder is still working.',
    [
      'held/mod.rs',
      'self.quorum_lease.hold_for_ttl_and_validity(&context.common.redlock);',
      'self.quorum_lease.hold_for_ttl(&context.common.redlock);',
    ],
  ],
  SamePermitTwice: [
    'A call requests a permit that another call in its process is using.',
    [
      'queue/local/permits.rs',
      'PermitMask::below(handle.mode.permit_count()) - queue.permits.used',
      'PermitMask::below(handle.mode.permit_count())',
    ],
  ],
  BlindRelease: [
    'A release deletes the key even if another client holds it.',
    ['memory_server.rs', 'if is_owner { self.delete(key); }', 'self.delete(key);'],
  ],
  NoReleaseAfterFailure: [
    'A failed round does not release its keys on the nodes that granted them.',
    [
      'redlock/round.rs',
      'lock.maybe_held_on -= self.tally.nodes(TallyEntry::is_plain_refusal);',
      'lock.maybe_held_on = Default::default();',
    ],
  ],
  NoPoll: [
    'A waiter never polls, and relies on notifications alone.',
    ['acquire/waiting.rs', 'SleepTimers::default().with(SleepTimer::Poll, Some(poll))', 'SleepTimers::default()'],
  ],
  TextCompare: [
    'A server compares tokens as strings rather than as numbers.',
    [
      'memory_server.rs',
      'tokens.first > self.fence(key)',
      'format!("{}", tokens.first) > format!("{}", self.fence(key))',
    ],
  ],
  FailedExtendReleases: [
    'A failed extension releases the lock while its handle is still valid.',
    [
      'redlock/replication/replies.rs',
      'context.note_round_trip(node, request.sent_at);',
      `context.note_round_trip(node, request.sent_at);
      if request.is_extension && vote.error.is_some() {
        for node in self.maybe_held_on.iter() {
          let body = crate::redlock::context::RequestBody { keys: &self.keys, id: self.id, meta: self.meta };
          context.send(node, self.slot, RequestKind::Untracked, crate::Command::Release, body);
        }
      }`,
    ],
  ],
  DuplicateCounted: [
    'Two addresses of the same server count as two nodes.',
    ['nodes/table/mod.rs', 'self.entries[node].run_id()?', 'self.entries[node].run_id().filter(|_| false)?'],
  ],
  TimerOnlyValidity: [
    'A handle remains valid past its deadline, until a timer fires.',
    [
      'engine/output.rs',
      'lease.remaining(now)',
      'if !lease.is_lost() { lease.remaining(now).max(Duration::from_millis(1)) } else { lease.remaining(now) }',
    ],
  ],
  ExtendShortens: [
    "An extension with a short ttl brings the key's expiry forward on the server.",
    ['memory_server.rs', 'entry.expiry.is_none_or(|current| current < expiry)', 'true'],
  ],
  QuarantinedGrantCounted: [
    'The vote of a quarantined node counts.',
    ['redlock/round.rs', 'context.nodes.next_quarantine_end().is_some()', 'false'],
    [
      'redlock/context.rs',
      'command.is_acquire() && self.nodes.role(node) == Role::Quarantined',
      `if command.is_acquire() && self.nodes.role(node) == Role::Quarantined {
        self.send(node, slot_id, kind, command, body);
        return None;
      }
      false`,
    ],
  ],
  MatureAfterReclaim: [
    'A restarted server counts towards a quorum as soon as its reclaim period has ended.',
    ['nodes/trust.rs', 'now + config.quarantine().saturating_sub(age)', 'reclaim_end'],
  ],
  LatecomerTrusts: [
    'A process trusts a young server unless it has seen the restart for itself.',
    ['nodes/trust.rs', '*age < config.quarantine()', 'guard == RestartGuard::Reclaim && *age < config.quarantine()'],
  ],
  NoReclaim: [
    'After the only server has restarted, the client acquires new locks on it without waiting for the reclaim period.',
    ['nodes/trust.rs', 'config.reclaim_period_after_change()', 'Duration::ZERO'],
  ],
  NewcomerTrusts: [
    'A new process immediately acquires locks on servers that have just started without their data.',
    [
      'nodes/trust.rs',
      'Self::reclaiming(config, now, age, RECLAIM_PERIOD)',
      'Self::reclaiming(config, now, age, Duration::ZERO)',
    ],
  ],
  ExtendsRightAfterRestart: [
    'A restarted server counts towards extensions at once, although it may have voted in a round that is still in flight.',
    ['nodes/trust.rs', longestRound, 'Duration::ZERO'],
  ],
  ExtendsAfterOwnRound: [
    "A restarted server counts towards extensions after this process's round timeout, although others have longer ones.",
    ['nodes/trust.rs', longestRound, 'self.node_timeout'],
  ],
  ReplacementKeepsUptime: [
    'A server that has taken the place of another one is as old as its uptime says.',
    ['nodes/trust.rs', '*uptime <= silent_for', 'true'],
  ],
  ReplicaKeepsUptime: [
    'A promoted replica is as old as its uptime says, if it may have started since the last reply of its node.',
    ['nodes/trust.rs', 'identity.promoted_replid.is_none()', 'true'],
  ],
  NoWideRound: [
    'Young servers never vote, so a rolling restart stops locking until they are mature.',
    ['nodes/round_rule.rs', 'voter_count > config.quorum', 'false'],
  ],
  NoExtraVote: [
    'A quorum is enough to win a wide round.',
    ['nodes/round_rule.rs', 'config.quorum + 1', 'config.quorum'],
  ],
  WideRoundOfAllNodes: [
    'If the quorum is all nodes, their votes are enough for a wide round.',
    ['nodes/round_rule.rs', 'config.quorum + 1', '(config.quorum + 1).min(config.node_count)'],
    [
      'nodes/round_rule.rs',
      'voter_count > config.quorum',
      'voter_count > config.quorum || voter_count == config.node_count',
    ],
  ],
  TtlAgeIgnored: [
    'A wide round needs no quorum of servers that have outlasted its ttl.',
    ['nodes/round_rule.rs', 'self.young & old_enough', 'self.young'],
  ],
  EldersNeedNotGrant: [
    'A wide round begins only if a quorum has outlasted its ttl, but can win without the votes of that quorum.',
    ['redlock/tally.rs', 'self.only_of(elders).result(config.quorum)', 'result'],
  ],
  WideTokensOnQuorum: [
    'In a wide round, it is enough that a quorum records the fencing tokens.',
    ['acquire/mod.rs', 'self.bid.round.tally().min_grant_count()', 'context.quorum()'],
  ],
  LastCopyOutvoted: [
    'A wide round can win although a server refuses it.',
    ['acquire/mod.rs', 'matches!(rule, RoundRule::Wide { .. })', 'false'],
  ],
  LastCopyNotAwaited: [
    'A wide round wins as soon as it has enough votes, although a refusal may still be on its way.',
    ['redlock/tally.rs', '!vote.replied && !is_down(*node)', 'false'],
  ],
  AllRestartedWait: [
    'After all servers have restarted, running processes wait until the servers are older than the ttl.',
    ['nodes/table/all_nodes.rs', 'longest - shortest < FULL_RESTART_WINDOW', 'false'],
  ],
  AnyRestartIsFull: [
    'The votes of all servers are always enough, however far apart the servers have started.',
    ['nodes/table/all_nodes.rs', 'longest - shortest < FULL_RESTART_WINDOW', 'true'],
  ],
  FailoverIsFullRestart: [
    'Servers that started together long ago are taken for a full restart when they replace others.',
    ['nodes/table/all_nodes.rs', 'shortest < config.quarantine()', 'true'],
  ],
  FullRestartOnQuorum: [
    'A quorum is enough to win a round after a full restart.',
    [
      'redlock/tally.rs',
      'self.result(rule.votes_needed(config))',
      'self.result(if rule == RoundRule::FullRestart { config.quorum } else { rule.votes_needed(config) })',
    ],
  ],
  SeenRestartOverruled: [
    'The records can show that a server is new, although this process has seen it change.',
    [
      'nodes/trust.rs',
      'Self { has_changed: true, ..trust }.at(now)',
      'Self { has_changed: true, may_be_new: true, ..trust }.at(now)',
    ],
  ],
  NeverVouchedFor: [
    'A new process does not trust a young server that other processes trust.',
    ['membership/probation.rs', 'evidence.is_vouched_for()', 'false'],
  ],
  NeverUnused: [
    'Servers that were started one after the other are never found to be new.',
    ['membership/probation.rs', 'evidence.is_unused()', 'false'],
  ],
  NoColdStart: [
    'Locking cannot begin on young servers while one node is missing.',
    ['membership/probation.rs', 'evidence.is_cold_start()', 'false'],
  ],
  AnyRecordVouches: [
    'A record vouches for its servers, although its process does not trust them.',
    ['membership/mod.rs', 'record.membership.are_trusted', 'true'],
  ],
  StaleRecordsCount: [
    'A new process judges a server by records that it read before the reclaim period had ended.',
    ['membership/probation.rs', 'trust.reclaim_end()', 'Instant::ZERO'],
  ],
  NewcomerTrustsBehindPartition: [
    'A new process trusts a young server although it cannot read the membership record that would reveal the restart.',
    [
      'membership/probation.rs',
      'self.has_read(node) && self.membership.has_all_records(node)',
      '!self.nodes.is_reachable(node) || self.has_read(node)',
    ],
  ],
  LostServerIgnored: [
    'A server is taken to be new, although a record names a server that may be its previous run.',
    ['membership/probation.rs', 'evidence.may_have_predecessor()', 'false'],
  ],
  LeftOutServerTrusted: [
    'A server is taken to be unused, although processes have been locking without it.',
    ['membership/probation.rs', 'self.membership.was_locking_possible_without(run, self.now)', 'false'],
  ],
  AnyStartIsCold: [
    'Any reachable quorum is taken for a cold start, however far apart its servers have started.',
    ['membership/probation.rs', 'uptime.abs_diff(own_uptime) <= COLD_START_WINDOW', 'true'],
  ],
  NewUnderAnyPrefix: [
    'A server that was found to be new under one key prefix is not judged again for another.',
    ['context/mod.rs', 'self.redlock.nodes.on_new_prefix(self.redlock.now);', ''],
  ],
  BlockedLoopHoldsLock: [
    'A process holds on to a lock although its event loop is blocked and never accepts the grant.',
    [
      'held/mod.rs',
      'self.is_accepted || context.now() < self.accept_deadline',
      'self.accept_deadline = self.accept_deadline.max(context.now() + self.accept_timeout); true',
    ],
  ],
  LongerTtlInherited: [
    'A lock is handed over to a call although its keys outlast the ttl that the call requested.',
    ['held/mod.rs', 'lock.max_expiry <= context.now() + next.ttl', 'true'],
  ],
  NeverRepaired: [
    'A lock is never repaired, so it exists only on the nodes that granted it although others are up.',
    ['redlock/replication/requests.rs', 'is_reachable && progress.needs_repair', 'false'],
  ],
  RepairInsteadOfRenewal: [
    'After each timeout, the client repairs its keys on the node instead of extending them.',
    ['redlock/replication/events.rs', 'recovery_kind != RecoveryKind::Resumed || !has_all_keys', 'true'],
    ['redlock/replication/requests.rs', 'self.progress[node].lacks_extension(self.extension_seq)', 'false'],
  ],
  TokenOnMajority: [
    'If a lock is released early, its token is recorded only on the nodes that granted it.',
    ['held/release.rs', 'has_replied || context.nodes().is_reachable(node)', 'false'],
  ],
  DeletedAtDeadline: [
    'The client deletes the keys of an expired lock before the holder has learned of the loss.',
    [
      'redlock/lease.rs',
      'self.lock.send_due_requests(context);',
      'if self.lost.is_some() { self.lock.release(context); } self.lock.send_due_requests(context);',
    ],
  ],
  GoneStaysVoter: [
    'A node that has lost the key still counts towards the lease.',
    [
      'redlock/replication/replies.rs',
      'self.tally.record(node, held_now, all_keys - held_now, vote.error.clone());',
      'self.tally.record(node, held_before | held_now, all_keys - (held_before | held_now), vote.error.clone());',
    ],
    ['redlock/replication/replies.rs', '!(held_before - held_now).is_empty()', 'false'],
  ],
  RestoresBlindly: [
    'A holder restores its key on a restarted server that has since granted the key to another client.',
    ['memory_server.rs', 'self.is_marked(now_us, request)', 'false'],
  ],
  NoDrift: [
    'The validity does not allow for clock drift.',
    ['config/timing.rs', 'ttl.mul_f64(self.drift_factor) + DRIFT_FLOOR', 'Duration::ZERO'],
  ],
  UncontactedNodesBlamed: [
    'A call that had no time to send any request reports that the nodes timed out.',
    [
      'context/mod.rs',
      'Tally::new(self.nodes().len(), keys.mask())',
      'let mut tally = Tally::new(self.nodes().len(), keys.mask()); tally.time_out(); tally',
    ],
  ],
  EndlessHandOver: [
    'A time slice never ends, so a process hands its lock from call to call while other processes wait.',
    [
      'engine/handover.rs',
      'self.context.local_queues.time_slice(&lease.queues).is_expired(self.context.now())',
      'false',
    ],
  ],
  ConflictIgnored: [
    'A quorum is enough for a lock although processes with a conflicting membership also hold locks.',
    ['membership/comparison.rs', 'return Compatibility::Conflict;', ''],
  ],
  LateRefusalIgnored: [
    'A process that detects a conflict late holds on to its lock, although a node in both memberships refuses it.',
    ['held/mod.rs', 'has_other_holder && context.common.membership.has_conflict()', 'false && has_other_holder'],
  ],
  NamesTrusted: [
    'Memberships with the same size and quorum are assumed to be equal, although a name may resolve to two servers.',
    [
      'membership/mod.rs',
      'compare(own, report)',
      'if report.membership.size_and_quorum() == (node_count, quorum) { Compatibility::Compatible } else { compare(own, report) }',
    ],
  ],
  LocksForgotten: [
    'A membership record is ignored a minute after its last report, although locks acquired under it last longer.',
    ['membership/mod.rs', 'u64::from(record.membership.max_ttl_ms).div_ceil(1000)', '0'],
  ],
  LockBeforeRecord: [
    'A process acquires locks before it has read which memberships are in use.',
    [
      'membership/mod.rs',
      'if self.is_initial_sync_open { progress.awaited_replies = progress.in_flight.len(); self.awaited_nodes.insert(node); }',
      '',
    ],
  ],
  VersionBarrierIgnored: [
    'A process acquires locks despite the version barrier of a newer protocol version.',
    ['nodes/table/entry.rs', 'is_period_running(version_barrier_until, now)', 'false'],
  ],
  CopiesAlike: [
    'Two processes that were restored from the same snapshot generate the same lock ids.',
    ['redlock/context.rs', '(self.id_entropy.rotate_left(5) ^ connection_id).wrapping_mul(HASH_MULTIPLIER)', '0'],
  ],
  SharedIgnoresExclusive: [
    'A server grants a shared lock on a key that is held exclusively.',
    [
      'memory_server.rs',
      'self.locks.get(key).map(|entry| (entry.value.clone(), entry.expiry))',
      `let entry = self.locks.get(key).filter(|entry| matches!(entry.value, StoredValue::Shared(_)));
      entry.map(|entry| (entry.value.clone(), entry.expiry))`,
    ],
  ],
  SharedReleaseDeletesKey: [
    'The release of one shared holder deletes the key although other holders remain.',
    [
      'memory_server.rs',
      'shared_holders.prune_and_find_last(now_ms)',
      'shared_holders.prune_and_find_last(now_ms).filter(|_| ttl_ms != 0)',
    ],
  ],
  SharedEndsEarly: [
    "A shared key's expiry follows the ttl of the latest request, although another holder has a longer one.",
    ['memory_server.rs', 'expiry + (ttl_ms / 8).min(SHARED_TTL_SLACK_MS)', 'now_ms + ttl_ms / 2'],
  ],
  NoIntentLock: [
    'An exclusive waiter takes no intent lock, so new shared holders can starve it.',
    ['acquire/intent.rs', '!holders.iter().any(is_shared)', 'true'],
  ],
  IntentLockLeaked: [
    'An intent lock is not released when its call ends.',
    ['acquire/intent.rs', 'context.pending.release(lock);', ''],
  ],
  IntentLockRefusesAll: [
    'An intent lock also refuses the requests of existing shared holders.',
    [
      'memory_server.rs',
      'respects_intent && self.has_intent_lock(key)',
      'self.locks.contains_key(&*format!("{key}{INTENT_SUFFIX}"))',
    ],
  ],
  OneOfferBypassesAllIntentLocks: [
    'A shared call that has been offered one of its keys bypasses the intent locks of all of them.',
    ['acquire/intent.rs', 'bypass.turns >= MAX_TURNS', 'true'],
  ],
  OneTurnBypassesAllIntentLocks: [
    'A shared call that has waited for one of its keys bypasses the intent locks of all of them.',
    ['acquire/intent.rs', 'bypass.turns >= MAX_TURNS', 'bypass.turns >= 1'],
  ],
  TurnForEachKey: [
    'A shared call waits for a turn for each of its keys, however many it has.',
    ['acquire/intent.rs', 'bypass.turns >= MAX_TURNS', 'false'],
  ],
  SeveralKeysNeverBypass: [
    'A shared call for several keys bypasses no intent lock, so new writers can starve it.',
    ['protocol.rs', '!meta.bypassed_keys.is_empty()', '!meta.bypassed_keys.is_empty() && keys.single().is_some()'],
  ],
  GrantedKeysForgotten: [
    'A shared call waits for the writers of a key even if they have come after it was granted that key.',
    ['acquire/mod.rs', 'self.remember_granted_keys(context.quorum());', ''],
  ],
  GivesUpSilently: [
    'A waiter that gives up just as it is notified does not pass the notification on.',
    ['acquire/remote_wait.rs', 'self.notify_current_head(context, keys, entered_keys.contains(key_index));', ''],
    ['engine/notifications.rs', 'self.context.pending.notify(task);', ''],
  ],
  NotifiedWaiterUnwatched: [
    'Nobody checks whether the waiter that a release has notified acquires the lock.',
    ['held/release.rs', 'context.watch_notified_waiter(node, key.clone(), *waiter, context.now());', ''],
  ],
  UnresponsiveHeadRemains: [
    'A waiter that does not react to its notification remains at the head of the remote queue.',
    ['memory_server.rs', 'evict_unresponsive && !(is_head && free.is_some())', 'false'],
    [
      'memory_server.rs',
      'if let Some(waiter) = waiter { self.dequeue(key, waiter); }',
      'if let Some(waiter) = waiter && !evict_unresponsive { self.dequeue(key, waiter); }',
    ],
  ],
  JumpsQueue: [
    'A process that has released a lock requests it again at once, although another waiter was notified.',
    ['acquire/mod.rs', 'wants_queue && context.common.is_ready_for_rounds()', 'false'],
  ],
  RenewsBeyondMaxHold: [
    'Renewals ignore maxHold.',
    [
      'held/renewal.rs',
      'context.now() + params.max_hold.unwrap_or(context.config().max_hold)',
      'context.now() + Duration::from_secs(86_400)',
    ],
  ],
  RenewsDuringStall: [
    'Renewals go on although the event loop has been blocked for the stall limit.',
    ['held/renewal.rs', 'silent_for > stall_limit', 'false'],
  ],
  HandoverDropsExtension: [
    'An extend() that is still in flight gets no answer when its lock is handed over.',
    ['engine/handover.rs', 'lease.quorum_lease.has_manual_extension()', 'false'],
  ],
  WindowStartsOpen: [
    'The admission window begins at its largest size.',
    ['context/mod.rs', 'Admission::new(config.initial_window)', 'Admission::new(1024)'],
  ],
  WindowGrowsUnused: [
    'Fast rounds widen the admission window even while it is not used, and it never shrinks back.',
    ['queue/admission.rs', '2 * (self.in_flight.len() + self.waiting.len()) >= self.window', 'true'],
  ],
  NoCongestionAvoidance: [
    'The admission window only grows while rounds are nearly as fast as the fastest one ever.',
    ['queue/admission.rs', 'self.avoidance_count += 1;', ''],
  ],
  DistanceStaysOverload: [
    'Rounds that are slow even at the smallest admission window still count as a sign of overload.',
    ['queue/admission.rs', 'self.min_rtt = Some(now.saturating_duration_since(began));', ''],
  ],
  NearNodeSetsThePace: [
    'Rounds are compared with those of a near node that has failed since.',
    ['queue/admission.rs', 'min_rtt.max(distance)', 'min_rtt.max(distance.min(Duration::ZERO))'],
  ],
  JitterIsOverload: [
    'A single slow round halves the admission window, even between fast ones.',
    ['queue/admission.rs', 'now < slow_since + LASTING_DELAY_TIMEOUTS * timeout', 'now < slow_since'],
  ],
  RefusalRenewsOthers: [
    "One node's refusal to notify waiters also renews those of the other nodes.",
    [
      'context/notifications.rs',
      'self.refusals.entry(key_prefix).or_default().insert(node, now + REFUSAL_DURATION);',
      `let refusals = self.refusals.entry(key_prefix).or_default();
      refusals.insert(node, now + REFUSAL_DURATION);
      refusals.values_mut().filter(|until| now < **until).for_each(|until| *until = now + REFUSAL_DURATION);`,
    ],
  ],
  RefusalLastsForEver: [
    'A process goes on polling after the nodes have begun to accept its waiters.',
    ['context/notifications.rs', 'now + REFUSAL_DURATION', 'now + REFUSAL_DURATION * 1000'],
  ],
  YieldsForEver: [
    'A process that never has to wait does not find out that other processes no longer poll.',
    ['acquire/mod.rs', 'yield_until.is_some() && context.common.is_queue_refusal_in_doubt(self.client)', 'false'],
  ],
  FailingWaiterIsRival: [
    'A call that has only waited behind a call without a quorum is told that its key is busy.',
    ['engine/give_up.rs', 'acquisition.is_behind_failing_call(ahead, &self.context)', 'false'],
    ['engine/give_up.rs', 'self.is_behind_busy_waiter(call, acquisition)', 'true'],
  ],
  ReservedPermitIsNoRival: [
    'A call reports that the nodes are unavailable if other calls of its process have reserved all permits.',
    ['acquire/permit.rs', 'self.contended = true;', ''],
    ['acquire/permit.rs', 'self.phase = Phase::QueuedLocally;', ''],
  ],
  SendsLostRounds: [
    'A round that cannot win is still sent to the remaining nodes.',
    ['redlock/round.rs', 'round.tally.result_by(rule, &context.config) != VoteResult::Rejected', 'true'],
  ],
  KeepsKeysOnlyWithSpareNode: [
    'A call for several keys ends a lost round before it knows which keys it could keep.',
    ['acquire/mod.rs', 'self.awaits_votes_on_earlier_keys(context.quorum())', 'false'],
  ],
  NeverBackfills: [
    'A call that is blocked on one key holds up its other keys for its whole wait.',
    ['acquire/backfill.rs', 'now >= backfill.period_end', 'false'],
  ],
  BackfillsOnlyLocally: [
    'A call holds up its other keys for its whole wait if the blocking key is held by another process.',
    ['acquire/backfill.rs', 'awaited - self.queues.left', 'KeyMask::NONE'],
  ],
  KeepsKeysAfterPeriod: [
    'A call for several keys keeps those that it has reached on the nodes for its whole wait.',
    ['acquire/backfill.rs', 'period_end.is_none()', 'false'],
  ],
  KeepsNoKeys: [
    'A call for several keys keeps its position only in its own process.',
    ['acquire/backfill.rs', 'period_end.is_none()', 'true'],
  ],
  BackfillDelayStays: [
    'A call for several keys lets others pass after the same short delay, however many priority periods it has had.',
    ['acquire/backfill.rs', 'backfill.period_length *= PERIOD_GROWTH;', ''],
  ],
  OvertakenWaiterStays: [
    'A waiter that has been overtaken stays in the queue of a single node, which its rivals may not use.',
    [
      'acquire/remote_wait.rs',
      'self.offer = if was_notified { Offer::Taken } else { Offer::Awaited };',
      'self.offer = Offer::Awaited;',
    ],
  ],
  CutOffWaiterIgnored: [
    'A process does not enter the queues of a waiter that cannot reach all nodes.',
    ['queue/time_slice.rs', 'marks.is_cut_off()', 'false'],
  ],
  ExpiredCountsAsLost: [
    'A late reply about a key that has simply expired is taken to mean that the key was deleted.',
    [
      'redlock/replication/replies.rs',
      'is_key_missing && progress.valid_until.is_some_and(|until| context.now < until)',
      'is_key_missing',
    ],
  ],
  NoReenqueue: [
    "A waiter does not enqueue again after its process's notification channel has changed.",
    ['engine/notifications.rs', dequeueWaiters, `${dequeueWaiters} return Vec::new();`],
  ],
  ReleaseNotifiesNobody: [
    'A release does not notify the head of the remote queue.',
    ['memory_server.rs', 'if has_ended { self.notify_head(lock) } else { None }', 'None'],
  ],
  LastComesFirst: [
    'The waiter that arrived last is notified first.',
    ['memory_server.rs', 'now_us.saturating_sub(waited_us)', 'u64::MAX - now_us.saturating_sub(waited_us)'],
  ],
  DeadWaiterNotified: [
    'A server notifies waiters whose processes have exited, which delays the waiters behind them.',
    ['memory_server.rs', 'self.subscribers.contains(&waiter.channel())', 'true'],
  ],
  BlindTransfer: [
    'A server stores a ticket even if the key no longer belongs to the sender.',
    ['memory_server.rs', '!self.is_owner(key, from)', '!id.is_ticket() && !self.is_owner(key, from)'],
  ],
  BlindRedemption: [
    'A server grants the key to a receiver, whatever value it has.',
    ['memory_server.rs', '!self.is_owner(key, from)', 'id.is_ticket() && !self.is_owner(key, from)'],
  ],
  FreeKeyRedeemed: [
    'A server grants a free key to a receiver, as if it had the ticket.',
    [
      'memory_server.rs',
      '!self.is_owner(key, from)',
      '!self.is_owner(key, from) && (id.is_ticket() || self.locks.contains_key(key))',
    ],
  ],
  TransferHandsOver: [
    'A transfer hands the lock over to a local waiter, as a release does.',
    [
      'engine/transfer.rs',
      '!self.find_lease(call).is_some_and(|lease| lease.is_valid(self.context.now()))',
      `!self.find_lease(call).is_some_and(|lease| lease.is_valid(self.context.now()))
        || self.context.redlock.slots.client(call).is_some_and(|client| self.waiting(client) > 0)`,
    ],
  ],
  ReceiverHandsOver: [
    'A redeemed ticket begins a time slice, so a process that redeems its own tickets never releases the key.',
    ['engine/mod.rs', 'acquisition.has_ticket()', 'false'],
  ],
  TransferWithoutQuorum: [
    'A transfer succeeds once a single node has stored the ticket.',
    ['held/transfer.rs', 'self.stored.len() >= context.quorum()', '!self.stored.is_empty()'],
  ],
  TicketExpiresWithLock: [
    'A ticket is stored with the ttl of the lock rather than its own.',
    [
      'redlock/replication/tickets.rs',
      'context.config.server_ttl_ms(ticket.ttl)',
      'context.config.server_ttl_ms(self.ttl)',
    ],
  ],
  ReceiverQueues: [
    'A receiver waits in the queues, behind calls that wait for its ticket to expire.',
    ['acquire/ticket.rs', 'core::mem::replace(&mut params.retry, RetryPolicy::NO_WAIT)', 'params.retry'],
  ],
  TicketNotPutBack: [
    'A round that fails releases the key, and thereby destroys the ticket.',
    ['redlock/round.rs', 'if self.is_ticket_gone { lock.redemption = None; }', 'lock.redemption = None;'],
  ],
  TicketNeedsExtraVote: [
    'In a wide round, the extra vote must come from a server that has the ticket.',
    ['redlock/round.rs', 'redemption.needs_extra_votes && !self.is_ticket_gone', 'false'],
  ],
  OwnRoundTakenForLoss: [
    'A node counts as lacking the ticket although an earlier round of the call has yet to put it back there.',
    ['redlock/round.rs', 'redemption.is_unreturned_on(context, node)', 'false'],
  ],
  SplitVoteSkips: [
    'Any lock that a node names counts as a holder, so a split vote makes all calls skip their work.',
    ['acquire/evidence.rs', 'count(&agrees) >= quorum', 'true'],
  ],
  OlderReadingRefuses: [
    'A holder that a quorum has named also refuses the calls that began after the read was sent.',
    ['queue/sightings.rs', 'self.0 + 1', 'self.0.max(1)'],
  ],
  OnePermitRefuses: [
    'A semaphore counts as full once one of its permits has been seen held.',
    [
      'acquire/verdict.rs',
      'context.local_queues.has_seen_held(&self.queues, self.accepted_evidence())',
      'context.local_queues.has_seen_permit_held(&self.queues, self.accepted_evidence())',
    ],
  ],
  AttemptTakenForLock: [
    'A lock on too few nodes counts after 20 ms, although it may be a competing attempt.',
    ['queue/sightings.rs', 'self.first_seen_at + LASTING_LOCK_AGE', 'self.first_seen_at + LASTING_LOCK_AGE / 55'],
  ],
  EachCallRetries: [
    'After a split vote, each try-lock retries by itself, while new ones arrive.',
    ['acquire/overtime.rs', 'is_split.then(|| self.contested_group(context.common))', 'None'],
  ],
  UsedTicketStays: [
    'A used ticket is not released, so it stays on a node that has missed the round of the receiver.',
    ['acquire/mod.rs', 'self.release_ticket(context.common, &lease);', ''],
  ],
  WideRoundLeavesNoMark: [
    'Young servers get no grant mark, even in a round in which they vote.',
    [
      'context/mod.rs',
      'rule == RoundRule::Normal && redlock.nodes.young_voters().contains(node)',
      'redlock.nodes.young_voters().contains(node)',
    ],
  ],
  StrictRunsWideRounds: [
    'Young servers vote in wide rounds and full restarts under the strict guard too.',
    [
      'nodes/round_rule.rs',
      'config.restart_guard != RestartGuard::Observed',
      '!matches!(config.restart_guard, RestartGuard::Observed | RestartGuard::Strict)',
    ],
  ],
  YoungVoterNotAwaited: [
    'A wide round takes a young server for down, and does not wait for its vote.',
    [
      'acquire/mod.rs',
      'self.bid.round.tally().unanimous_result(result, |node| context.nodes().error(node).is_some())',
      'self.bid.round.tally().unanimous_result(result, |node| context.nodes().error_in_normal_round(node, context.now()).is_some())',
    ],
  ],
  YoungVoteInNormalRound: [
    'A call whose ttl is too long for a wide round counts the young voters in a normal round.',
    ['redlock/round.rs', 'self.rule == RoundRule::Normal && context.nodes.young_voters().contains(node)', 'false'],
  ],
  ReclaimingServerVotes: [
    'A server that was seen to restart votes in wide rounds during its reclaim period.',
    [
      'nodes/table/all_nodes.rs',
      'entry.trust.at(at).state()',
      'match entry.trust.at(at).state() { Trust::Reclaiming if !entry.trust.is_undecided() => Trust::Young, state => state }',
    ],
  ],
  AppearedRunIdTrusted: [
    'A server that shows its run_id for the first time is taken for the one that has hidden it.',
    ['nodes/table/mod.rs', 'previous.run_id.is_none() && identity.run_id.is_some()', 'false'],
  ],
  VanishedRunIdTrusted: [
    'A server that hides its run_id is taken for the one that has shown it.',
    ['nodes/table/mod.rs', 'was_identified && config.restart_guard != RestartGuard::Off', 'false'],
  ],
  FreeVotesCountAsTicket: [
    'Votes for a free key count towards the quorum that must have had the ticket.',
    [
      'redlock/round.rs',
      'self.tally.nodes(|vote| !vote.granted.is_empty()) - redemption.missing_on',
      'self.tally.nodes(|vote| !vote.granted.is_empty())',
    ],
  ],
  TicketPutWhereMissing: [
    'A failed round also puts the ticket back on a node that lacked it and granted the free key.',
    ['redlock/replication/tickets.rs', '!redemption.missing_on.contains(node)', 'true'],
  ],
  TicketGoneOnBareQuorum: [
    'A ticket counts as gone when exactly a quorum can still have it.',
    [
      'redlock/round.rs',
      'self.tally.votes.len() - redemption.missing_on.len() < quorum',
      'self.tally.votes.len() - redemption.missing_on.len() <= quorum',
    ],
  ],
  TicketLifeBeginsAgain: [
    'A failed round puts the ticket back with its whole ttl.',
    [
      'redlock/replication/requests.rs',
      'Command::ReturnTicket { from: self.id }',
      'Command::Swap { from: self.id, ttl_ms: context.config.server_ttl_ms(ticket.ttl) }',
    ],
  ],
  ReceiverStopsAtRefusal: [
    'A receiver takes any refusal in a failed round as proof that the ticket is gone.',
    ['acquire/verdict.rs', 'self.bid.round.is_ticket_gone()', 'self.bid.round.is_ticket_gone() || tally.has_refusal()'],
  ],
  ReaderRefusedByReader: [
    'A reader that has been refused takes other readers for its reason.',
    ['queue/sightings.rs', 'obstacle.blocks(LockMode::Shared)', 'true'],
  ],
  BidEndsWithItsCall: [
    'A call that is cancelled takes its round and its place in the remote queue with it.',
    ['engine/mod.rs', 'self.leave_bid_to_waiter(platform, &mut acquisition, first_woken);', ''],
  ],
  HeirTakesAnyLock: [
    'A call that has inherited a round takes its lock, whatever mode and TTL that has.',
    ['acquire/mod.rs', 'self.can_use_round(context.common, result == VoteResult::Granted)', 'true'],
  ],
  EachPermitWaiterQueues: [
    'Each waiter for a semaphore enters the remote queue and polls it, instead of following a delegate.',
    ['queue/local/delegation.rs', '!handle.mode.is_exclusive()', 'handle.mode.is_shared()'],
  ],
  OneHolderFillsSemaphore: [
    'A waiter takes any holder in its own process for proof that all permits are held.',
    ['engine/give_up.rs', 'local_queues.is_eligible(call, &acquisition.queues)', 'false'],
  ],
  EvictedWaiterSleepsOn: [
    'A waiter that was offered a permit beyond its limit enqueues itself again before it is evicted for not taking it.',
    ['acquire/remote_wait.rs', '2 * eviction_timeout(context.nodes())', 'eviction_timeout(context.nodes()) / 2'],
    ['acquire/remote_wait.rs', 'self.offered_at.max(self.waiting_since)', 'self.waiting_since'],
  ],
  HeirKeepsBackoff: [
    'A call that inherits a bid goes on with the backoff of its predecessors.',
    [
      'acquire/bid.rs',
      'self.contended |= other.contended;',
      'self.contended |= other.contended; self.retries = other.retries;',
    ],
  ],
}

/** The mutants that random histories expose too rarely, each with a part of the name of the core's test that catches it. */
export const mutantTests = {
  DeadWaiterNotified: 'waiters_of_processes_that_have_exited',
  ExpiredCountsAsLost: 'a_late_reply_ends_a_lock_only_if',
  FailoverIsFullRestart: 'if_all_addresses_resolve_to_other_servers',
  FreeVotesCountAsTicket: 'in_a_wide_round_a_ticket_needs_a_quorum',
  GrantedKeysForgotten: 'goes_ahead_of_a_later_writer_of_another',
  JitterIsOverload: 'is_halved_once_they_have_been_slow_for_two_timeouts',
  KeepsKeysOnlyWithSpareNode: 'even_if_the_first_refusal_defeats',
  NearNodeSetsThePace: 'after_a_near_node_has_failed',
  OneTurnBypassesAllIntentLocks: 'stays_behind_an_earlier_writer_of_another',
  OwnRoundTakenForLoss: 'a_receiver_does_not_take_its_own_earlier_round',
  ReclaimingServerVotes: 'after_a_restart_of_all_nodes_the_reclaim_period',
  ReservedPermitIsNoRival: 'a_single_attempt_that_finds_no_permit',
  SeveralKeysNeverBypass: 'goes_ahead_of_a_later_writer_of_another',
  ShortenedAtExit: 'keeps_the_validity_that_renewals_have_promised',
  StrictRunsWideRounds: 'after_a_restart_of_all_nodes_the_reclaim_period',
  TicketLifeBeginsAgain: 'a_ticket_expires_on_time_however_often',
  TicketPutWhereMissing: 'in_a_wide_round_a_ticket_needs_a_quorum',
  TurnForEachKey: 'the_intent_locks_of_dead_writers',
  WideRoundLeavesNoMark: 'a_young_server_gets_the_grant_mark',
  WindowGrowsUnused: 'each_burst_begins_with_a_small_window',
  YoungVoterNotAwaited: 'young_servers_do_not_outvote',
}
