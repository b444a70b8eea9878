// Package commithint lets followers commit, and leaders confirm reads, a round trip earlier than in plain Raft.
//
// An entry is committed when a majority of the voters has it on disk. In Raft a follower
// hears of that from its leader, which has to hear from the follower first: a round trip
// that says nothing new to a follower whose own disk was the last one missing. So the
// leader tells it before, as soon as enough others have the entry: "all up to N is
// committed once you have it". Who proposes at a follower waits for two ways of a message
// less, which is half of the time where the leader is across an ocean.
//
// What is committed is decided by Raft's own rule (Ongaro's dissertation, section 3.6.2: an
// entry of the leader's term, on a majority), and by the leader, with the membership that
// it would use itself. Only the place where the last disk is counted moves. One thing is
// new: a follower may have applied what its leader does not know to be committed yet. So
// reads that ask the leader wait for all that it has hinted at: see Leader.Reach.
//
// A hint is worth its message where somebody waits: at followers that propose, and in other
// data centers. Other followers hear of a commit with the next append, or by a word of its own.
// A follower that relays appends to learners passes on what it has committed, so that they
// need not wait for the leader either.
package commithint
