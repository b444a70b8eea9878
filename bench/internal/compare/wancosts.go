package compare

import (
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// Idle traffic is steady after these seconds. CopyCat's gossip repeats news for two minutes. Of the peers, dragonboat
// settles last, when it quiesces after 20 s.
const (
	IdleWarmup     = 130
	peerIdleWarmup = 30
)

// wanCosts are the cases of "bench wan" that cost money or time. Their names must fit above a panel of the plot.
func wanCosts() []preset {
	row := func(name, wanCase, kind string, seconds, warmup float64, peers Setup) preset {
		return preset{
			name: name, command: "wan", flags: []string{"-case", wanCase}, kind: kind, seconds: seconds, warmup: warmup,
			entrants: peers.withOurs(), needsNamespaces: kind != report.KindLatency && kind != report.KindFailover,
		}
	}
	idle := row("nothing is written", "idle", report.KindUpkeep, 60, IdleWarmup, PlainSetup)
	idle.peerWarmup = peerIdleWarmup
	return []preset{
		row("ten overwrites", "overwrite", report.KindTraffic, 56, 4, PlainSetup),
		row("four subscribers a site", "subscribers", report.KindTraffic, 56, 4, Setup{plain(etcd), plain(nats)}),
		idle,
		row("rolling restart", "restarts", report.KindFailover, 8, 1, WANSetup),
		row("a far site leads at first", "far-leader", report.KindLatency, 5, 30, WANSetup),
		row("beside an import, line half full", "import", report.KindImport, 12, 4, WANSetup),
		row("beside an import, line full", "import-full", report.KindImport, 12, 4, WANSetup),
	}
}

func wanTCP() []preset {
	row := func(name, flags string, seconds, warmup float64) preset {
		return preset{
			name: name, command: "wan", flags: strings.Fields("-nodes 1 " + flags), kind: report.KindLatency, seconds: seconds, warmup: warmup,
			entrants: []entrant{ours, etcdUnwatched}, needsNamespaces: true,
		}
	}
	const large = "-rtt 100ms,100ms,100ms -payload 262144 -ops 0.5"
	return []preset{
		row("256 KiB every 2 s, BBR available", large, 14, 8),
		row("256 KiB every 2 s, no BBR", large+" -tcp no-bbr", 14, 8),
		row("256 KiB every 2 s, no BBR, tcp_slow_start_after_idle=0", large+" -tcp keep-window", 14, 8),
		row("1,000 changes of 1 KiB a second, 0.01 % of packets lost", "-rtt 100ms,300ms,300ms -payload 1024 -ops 1000 -outstanding 2000 -loss 0.0001", 45, 60),
	}
}
