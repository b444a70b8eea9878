package compare

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// largeLoad is a size of changes, and how many of them are under way.
type largeLoad struct {
	name           string
	bytes, callers int
}

var largeLoads = []largeLoad{{"4 KiB", 4 << 10, 256}, {"64 KiB", 64 << 10, 64}, {"1 MiB", 1 << 20, 8}}

// hashicorp keeps as much log as CopyCat's defaults do. That library counts its log in entries, so with the
// settings for small changes it would fill gigabytes of new memory, and reach only a third of its rate.
func (l largeLoad) hashicorp() entrant {
	entries := 64 << 20 / l.bytes
	flags := fmt.Sprintf("-snapshot-interval 200ms -snapshot-entries %d -trailing-logs %[1]d -log-cache %d -segment-size %d", entries, entries/4, 16<<20)
	return variant(hashicorp, "64 MiB of log", strings.Fields(flags)...)
}

// preset is a case of this load through one interface.
func (l largeLoad) preset(api string, entrants []entrant, flags ...string) preset {
	return preset{
		name:  fmt.Sprintf("%s, %s, %d at a time", api, l.name, l.callers),
		flags: outstanding(l.callers, append(flags, "-payload", strconv.Itoa(l.bytes))...),
		kind:  report.KindBytes, entrants: entrants,
	}
}

// inProcesses is preset with a process for each node.
func (l largeLoad) inProcesses(api string, entrants []entrant, flags ...string) preset {
	p := l.preset(api, entrants, flags...)
	p.command, p.onRequest = "cluster", LocalSetup(1)
	return p
}

// largeChanges enters the best peers for each interface.
func largeChanges() (cases []preset) {
	keyed, owning := variant(copycat, "key", "-key"), variant(copycat, "owns its changes", "-own")
	for _, l := range largeLoads {
		logs, maps := []entrant{ours, keyed, l.hashicorp()}, []entrant{ours, keyed, plain(etcd)}
		if l.bytes < 1<<20 { // NATS's limit for a message with its headers
			maps = append(maps, plain(nats))
		}
		cases = append(cases,
			l.inProcesses("Propose", []entrant{ours, owning, keyed, l.hashicorp()}, "-blocking"),
			l.inProcesses("channels", logs),
			l.preset("Put", maps, "-blocking", "-proposers", "all", "-call", "put"))
	}
	return cases
}

func largeChangesOnDisk() (cases []preset) {
	for _, l := range largeLoads {
		cases = append(cases, l.inProcesses("Propose", []entrant{ours, l.hashicorp()}, "-blocking"))
	}
	return cases
}
