// Package emptypoll decides whether a group may adopt a snapshot of no bytes.
//
// A program that only writes still has to pass a provider, and passes one that returns nothing. Adopting that result
// would erase everybody's state. But a stream without state and an emptied map return nothing too, and their logs
// must be compacted. So the producer of an empty snapshot holds it back, and asks the other subscribers:
//
//  1. It passes the request to one subscriber that has never answered "empty". That one usually has the state.
//     Older releases take part in this step only, and store whatever their provider returns.
//  2. If that result is empty too, or there is no such subscriber, a poll asks all subscribers at one index. Each
//     stores a snapshot or answers "empty". The empty snapshot is adopted once all have answered.
//
// Only answers for the snapshot's own index count. A map that was empty one entry earlier may have a key by now.
//
// # Subscribers that cannot answer
//
// The only copy may belong to a program that is being deployed, has crashed or is cut off. So an empty snapshot also
// waits for subscribers that are absent. The last snapshot decides for whom:
//
//	last snapshot or base   waits
//	had bytes               always
//	does not exist          for subscribers that are down, have expired or have unsubscribed
//	was empty               for all of those, and any with a full disk
//
// The wait ends at 512 MiB of log, when the disk is short, or an hour after the first result that was held back. A later exit does not
// renew that hour, except that of a subscriber which has left a poll unanswered. A subscriber without a provider never counts.
// At most 64 MiB of the log from before the request count, so at least 448 MiB remain for a state of any size.
// The wait has no limit once an incomplete copy has declined the snapshot, because the empty result is then certainly wrong.
//
// The answers travel in the log, but are not part of the applied state. A replica that has missed some asks again.
// Each replica measures the hour by its own clock, so a replica that restarts waits longer, and never shorter.
package emptypoll
