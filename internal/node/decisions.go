package node

// Design decisions about Shutdown:
//
//   - Shutdown waits for running state machines last, after it has closed the ports. An earlier wait would let one slow
//     Apply delay the handover of locks, and the election of new leaders.
//   - The deadline of Shutdown does not cut short the wait for a copycat lock command. Otherwise someone else could get
//     the lock while the command still runs.
