package compare

import (
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// released is named as a variant, so that no ratio takes it for the best peer.
var released = entrant{name: copycat + ", " + lastRelease, system: lastRelease}

// wanCosts are the cases of "bench wan" that cost money or time. Their names must fit above a panel of the plot.
func wanCosts() []preset {
	row := func(name, wanCase, kind string, seconds, warmup float64, peers ...entrant) preset {
		return preset{
			name: name, command: "wan", flags: []string{"-case", wanCase}, kind: kind, seconds: seconds, warmup: warmup,
			entrants: append([]entrant{ours, released}, peers...), needsNamespaces: kind != report.KindLatency && kind != report.KindFailover,
		}
	}
	// Where bytes are counted, each site must receive the changes. Where time is, the peers run in their fastest setup.
	delivering := []entrant{plain(etcd), plain(hashicorp), plain(nats), plain(dragonboat)}
	fastest := []entrant{etcdUnwatched, hashicorpPiped, natsAcked, plain(dragonboat)}
	return []preset{
		row("ten overwrites", "overwrite", report.KindTraffic, 56, 4, delivering...),
		row("four subscribers a site", "subscribers", report.KindTraffic, 56, 4, plain(etcd), plain(nats)),
		row("nothing is written", "idle", report.KindUpkeep, 60, 10, delivering...),
		row("rolling restart", "restarts", report.KindFailover, 8, 1, fastest...),
		row("a far site leads at first", "far-leader", report.KindLatency, 5, 60, fastest...),
		row("beside an import, line half full", "import", report.KindImport, 12, 4, fastest...),
		row("beside an import, line full", "import-full", report.KindImport, 12, 4, fastest...),
	}
}

func wanTCP() []preset {
	row := func(name, flags string, seconds, warmup float64) preset {
		return preset{
			name: name, command: "wan", flags: strings.Fields("-nodes 1 " + flags), kind: report.KindLatency, seconds: seconds, warmup: warmup,
			entrants: []entrant{ours, released, etcdUnwatched}, needsNamespaces: true,
		}
	}
	return []preset{
		row("256 KiB every 2 s", "-rtt 100ms,100ms,100ms -payload 262144 -ops 0.5", 24, 8),
		row("1,000 changes of 1 KiB a second, 0.01 % of packets lost", "-rtt 100ms,300ms,300ms -payload 1024 -ops 1000 -outstanding 2000 -loss 0.0001", 45, 60),
	}
}
