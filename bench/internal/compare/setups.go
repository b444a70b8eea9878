package compare

// Setup has each peer once, with its settings in the published runs of one kind of load.
type Setup []entrant

var (
	// PlainSetup has the defaults of the peers' programs, with which every node gets the changes.
	PlainSetup = Setup{plain(etcd), plain(hashicorp), plain(nats), plain(dragonboat)}
	// WANSetup is the fastest across data centers.
	WANSetup = Setup{etcdUnwatched, hashicorpPiped, natsAcked, plain(dragonboat)}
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

func (s Setup) withOurs() []entrant { return append([]entrant{ours}, s...) }
