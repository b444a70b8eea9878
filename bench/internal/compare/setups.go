package compare

import "slices"

// Setup has each peer once, with its settings in the published runs of one kind of load.
type Setup []entrant

var (
	// PlainSetup has the defaults of the peers' programs, with which every node gets the changes.
	PlainSetup = Setup{plain(etcd), plain(hashicorp), plain(nats), plain(dragonboat)}
	// WANSetup is the fastest across data centers.
	WANSetup = Setup{etcdUnwatched, hashicorpPiped, natsAcked, plain(dragonboat)}
	// LargeSetup takes local snapshots of a large state, and keeps enough log for a follower that restarts.
	LargeSetup = Setup{hashicorpLarge}
	// TakeoverSetup has the systems that run a program with a leader. Both have the same FSM.
	TakeoverSetup = Setup{plain(hashiraft), hashicorpCounter}
)

// LocalSetup is the fastest within one data center.
func LocalSetup(structures int) Setup {
	if structures > 1 {
		return Setup{hashicorpSmall, etcdUnwatched, natsAcked, dragonboatPebble}
	}
	return Setup{hashicorpSnapshots, etcdUnwatched, natsAcked, plain(dragonboat)}
}

// Flags returns the settings of the peer with a name. The caller must not change them.
func (s Setup) Flags(system string) []string {
	for _, e := range s {
		if e.system == system {
			return e.flags
		}
	}
	return nil
}

// Has reports whether a system is part of the setup.
func (s Setup) Has(system string) bool {
	return slices.ContainsFunc(s, func(e entrant) bool { return e.system == system })
}

func (s Setup) withOurs() []entrant { return append([]entrant{ours}, s...) }
