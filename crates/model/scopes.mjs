// The scopes that the model checker searches. A scope bounds the processes, the faults and the time of a history, so
// that all such histories can be explored. `src/scope.rs` explains the syntax, and lists the parameters with their
// defaults. As with real servers, the processes use the membership records, unless a scope says `records=0`.

/** The only server restarts while the holder is suspended, and the pause lasts until a rival has acquired the lock. */
const lateHolder = 'servers=0 restarts=1 pauses=1 ttl=4000 longest=4000 step=1000 until=4000'
/** A server restarts, and the processes may start at any time, each on its own side of a partition. */
const newcomer =
  'starts=1 partitions=2 restarts=1 pauses=1 calls=1/0 fencing=0 ttl=3000 longest=3000 step=1000 until=2000'
/** Servers stay young for longer than a history lasts. */
const longQuarantine = 'longest=20000 step=1000'
/**
 * One server is young and lacks a lock, whose holder may be suspended when a second server restarts. A rival with a
 * short ttl can then begin a wide round.
 */
const oneLostCopy = `young=1 from=6000 restarts=1 pauses=1 slow=11 ttl=4000/100 ${longQuarantine} until=9000`
/** Both servers of a lock restart, and the rival has the same ttl. */
const hastyRollout = `restarts=2 together=1 pauses=1 slow=13 calls=1/0 fencing=0 ttl=4000 ${longQuarantine} until=3000`
/** All servers have restarted together and grant a lock, and two of them restart again. */
const fullRestart = `young=3 from=3000 restarts=2 together=1 pauses=1 calls=1/0 ttl=4000 ${longQuarantine} until=6000`
/** Like `oneLostCopy`, but the rival's quorum is all nodes, as during the safe procedure for changing the nodes. */
const unanimousRival = `${oneLostCopy} fencing=0 quorum=2/3`
/** A transfers its lock, B and C both get the ticket, and D is a stranger. */
const twoReceivers = 'calls=1/1/1/1 sends=1/0 receives=0/1/1/0'
/** Like `twoReceivers`, but C is the stranger. */
const oneReceiver = 'calls=1/1/1 sends=1/0 receives=0/1/0'
/** The swaps of a transfer reach two servers after the lock has expired. */
const lateSwaps = 'sends=1/0 late=2 step=1250 until=1250'

/** The scopes that CI searches. Together, they take a few minutes on one core. */
export const scopes = [
  // Requests are delayed, perhaps forever: two among two processes, and one among three.
  'late=2 step=250',
  'calls=1/1/1 late=1 step=500',
  // Delayed requests are combined with a restart without data, an extension, a pause, or another kind of fault.
  'late=1 restarts=1 extensions=1 step=500',
  'late=1 restarts=1 pauses=1 step=500',
  'late=1 extensions=1',
  'late=1 replies=1 step=500',
  'late=1 cuts=1 step=500',
  'late=1 deaths=1',
  'late=1 pauses=1',
  'late=2 pauses=1 extensions=1 calls=1',
  'late=1 cuts=1 calls=2',
  // Several restarts: of the only server, of one server after another, and of all servers at once.
  'servers=0 restarts=2 extensions=1 step=500 until=4000',
  'restarts=2 step=1000 until=6000',
  'restarts=3 together=1 step=500 until=2500',
  lateHolder,
  newcomer,
  // Wide rounds: with fencing tokens, beside a shared holder, with a larger quorum, and with a delayed request.
  `${oneLostCopy} fencing=1`,
  `${oneLostCopy} fencing=0 shared=1/0`,
  unanimousRival,
  hastyRollout,
  `young=2 from=7000 late=2 fencing=1 ttl=100 ahead=900000/0 ${longQuarantine} until=9000`,
  // Rounds after a full restart.
  fullRestart,
  `young=3 from=3000 late=2 fencing=1 ttl=4000 ${longQuarantine} until=4000`,
  // A restart with `restartGuard: 'strict'`.
  'guard=3 late=1 restarts=1 step=250',
  // A restart without the membership records, as with nodes in the memory of a process.
  'records=0 late=1 restarts=1 step=500',
  // One call hands its lock over to another call of the same process, with fencing tokens.
  'fencing=1 wait=300 calls=2/1',
  // One process locks two keys at once, while two other processes each lock one of those keys.
  'keys=12/2/1 calls=1/1/1 late=1 step=500',
  // The ttl is so long that the clocks drift apart by more than the grace period for which a key outlives its ttl.
  'ttl=9000 longest=9000 until=9500',
  // A transfer: with a restart and a delayed request, with a quarantine that ends in transit, and with a ticket that
  // expires.
  `${twoReceivers} restarts=1 late=1 step=1000 until=1000`,
  `${twoReceivers} restarts=1 expires=9000 step=2000 until=4000`,
  `${oneReceiver} late=1 expires=400 step=500`,
  lateSwaps,
]

/** A server grants a lock and restarts, and its delayed vote is counted only after that restart. */
const lateVotes =
  'slow=22/23 late=1 replies=1 restarts=1 extensions=1 fencing=0 ttl=300/8000 longest=8000 extend=1000 timeout=25/2000 until=350 step=350'
/** A process first connects to a server after that server has restarted, so it has not observed the restart. */
const latecomer = 'slow=12 away=21 pauses=1 restarts=1 ttl=4000 longest=4000 until=6000 step=1000'
/**
 * A server restarts just before a second ends, and a process connects just after that. Redis counts whole seconds, so
 * the uptime that it reports is almost a second too long.
 */
const shortQuarantine =
  'slow=13 cuts=1 replies=1 restarts=1 pauses=1 calls=1/0 fencing=0 ttl=850 longest=850 until=1500 step=750'

/** Larger scopes, which are searched each night. The first two are cut down, because their whole search takes too long. */
export const nightly = [
  `${latecomer} records=0`.replace('step=1000', 'step=2000'),
  `${lateVotes} records=0`.replace(' late=1', ''),
  'late=2 extensions=1 step=750',
  'calls=2/1 late=2 step=750',
  shortQuarantine,
  // Scopes of CI, with finer steps of time.
  'late=2 step=150',
  'calls=1/1/1 late=1 step=250',
  'late=1 restarts=1 extensions=1 step=250',
  'late=1 restarts=1 pauses=1 step=250',
  'late=1 replies=1 step=250',
  'late=1 cuts=1 step=250',
  'keys=12/2/1 calls=1/1/1 late=1 step=250',
]

/**
 * The mutants in `crates/sim/mutants.mjs` that the model checker must catch, each with a scope that exposes it. The
 * nightly scopes run without the records here, which keeps the search short.
 */
export const mutantScopes = {
  DeadlineFromReply: 'late=2',
  OneAckExtend: 'late=1 extensions=1',
  ResumeAfterDeadline: 'late=2 pauses=1 extensions=1 calls=1',
  BlindRelease: 'late=1',
  NoReleaseAfterFailure: 'late=1',
  FailedExtendReleases: 'late=1 cuts=1 extensions=1',
  TimerOnlyValidity: 'late=1',
  ExtendShortens: 'late=2 extensions=1',
  QuarantinedGrantCounted: 'late=1 restarts=1 pauses=1 step=250',
  ExtendsRightAfterRestart: `${lateVotes} records=0`,
  ExtendsAfterOwnRound: `${lateVotes} records=0`
    .replace('ttl=300', 'ttl=600')
    .replace(' fencing=0', '')
    .replace('until=350', 'until=700'),
  LatecomerTrusts: `${latecomer} records=0`,
  RestoresBlindly: lateHolder,
  NewcomerTrustsBehindPartition: newcomer,
  ShortQuarantine: `${shortQuarantine} records=0`,
  TtlAgeIgnored: hastyRollout,
  FullRestartOnQuorum: fullRestart,
  NeverRepaired: 'late=1',
  DeletedAtDeadline: 'late=1',
  NoDrift: 'ttl=9000 longest=9000 until=9500',
  TokenAtFenceAccepted: 'fencing=1 wait=300 calls=2/1',
  FenceAtFirst: 'fencing=1 wait=300 calls=2/1',
  TextCompare: 'fencing=1',
  OwnClockFollowed: 'fencing=1 ahead=0/5000000',
  OneClockFollowed: 'fencing=1 ahead=0/5000000 servers=9000000/0/0',
  MixedTallies: 'fencing=1 ahead=300000/0 late=2 calls=2/1 step=250',
  ForeignFenceAck: 'fencing=1 ahead=300000/0 late=2 calls=2/1 step=250',
  BlindTransfer: lateSwaps,
  FreeKeyRedeemed: `${twoReceivers} step=500`,
}
