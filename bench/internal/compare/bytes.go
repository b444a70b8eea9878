package compare

import (
	"strconv"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// largeLoad is a size of changes, and how many of them are under way.
type largeLoad struct {
	name           string
	bytes, callers int
}

var largeLoads = []largeLoad{{"4 KiB", 4 << 10, 256}, {"64 KiB", 64 << 10, 64}, {"1 MiB", 1 << 20, 8}}

// preset is a case of this load through one interface.
func (l largeLoad) preset(api string, entrants []entrant, flags ...string) preset {
	return preset{
		name:  api + ", " + l.name + ", " + strconv.Itoa(l.callers) + " at a time",
		flags: outstanding(l.callers, append(flags, "-payload", strconv.Itoa(l.bytes))...),
		kind:  report.KindBytes, entrants: entrants, onRequest: LocalSetup(1),
	}
}

// inProcesses is preset with a process for each node.
func (l largeLoad) inProcesses(api string, entrants []entrant, flags ...string) preset {
	p := l.preset(api, entrants, flags...)
	p.command = "cluster"
	return p
}

// largeChanges enters the best peer for each interface.
func largeChanges() (cases []preset) {
	keyed := variant(copycat, "key", "-key")
	logs, maps := []entrant{ours, keyed, hashicorpSnapshots}, []entrant{ours, keyed, plain(etcd)}
	for _, l := range largeLoads {
		put := l.preset("Put", maps, "-blocking", "-proposers", "all", "-call", "put")
		put.onRequest = Setup{plain(nats)}
		cases = append(cases, l.inProcesses("Propose", logs, "-blocking"), l.inProcesses("channels", logs), put)
	}
	return cases
}

func largeChangesOnDisk() (cases []preset) {
	for _, l := range largeLoads {
		cases = append(cases, l.inProcesses("Propose", []entrant{ours, hashicorpSnapshots}, "-blocking"))
	}
	return cases
}
