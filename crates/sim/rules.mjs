// What must hold in each history of the simulator. It prints the name of the rule that a history breaks.
//
// In 3 of 10 histories, clocks of nodes jump and keys are deleted. Then there may be two holders, so I1, I2, I3 and I16 are not
// checked. In a third of these, fences are lost, too. Then I4 is not checked either.

export const rules = {
  I1: 'Until a valid lock ends, a quorum of servers has its key.',
  I2: 'A key has at most one valid lock, or one for each place.',
  I3: 'Tokens grow.',
  I4: 'No two holders have the same token.',
  I7: 'Each call ends in time.',
  I8: 'No slot, queue, timer or key is left at the end.',
  I9: 'A cancelled call acquires no lock.',
  I10: 'Calls of one process acquire the lock in order, and hand it over to each other for `handoverLimit` at most.',
  I13: 'A call that fails says for each node why.',
  I15: 'When too few nodes still have the key for a quorum, the holder knows that the lock is lost.',
  I16: 'A kept lock cannot be acquired until its ttl has passed since the grant.',
  I19: 'No lock is lost because the only node restarts, or because nodes answer later than `nodeTimeout`.',
  I21: 'If a process dies, its lock ends within its ttl, even if another call of the process had it before.',
  I20: 'While servers are closed to a version, it acquires no lock on them.',
  I22: 'While no server loses keys, no holder hears that its keys are gone.',
  order:
    'While nothing is wrong, a process lets each other one have a busy key once before it, and the first holder 16 times more.',
  starvation: 'Whatever goes wrong, a process lets the others have a busy key 14 times each at most.',
  succession:
    'A busy key is free for 25 ms or 4 round trips at most, and as long again for each process that stops or dies. It waits 350 ms for a blocked event loop.',
  progress: 'While a call waits for a key or a place, it does not stay free for long.',
  liveness: 'When a quorum works again, each process acquires each key.',
}
