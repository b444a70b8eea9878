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

// releaseEntrants has the last release. It is named as a variant, so that no ratio takes it for the best peer.
func releaseEntrants() []entrant {
	return []entrant{{name: copycat + ", " + lastRelease, system: lastRelease}}
}

// wanRow is a case of "bench wan" beside the peers that have been best in it. The others take too long for every run.
func wanRow(name, wanCase, kind string, seconds, warmup float64, peers ...entrant) preset {
	return preset{
		name: name, command: "wan", flags: []string{"-case", wanCase}, kind: kind, seconds: seconds, warmup: warmup,
		entrants: Setup(peers).withOurs(), needsNamespaces: kind != report.KindLatency && kind != report.KindFailover,
		onRequest: append(releaseEntrants(), WANSetup...),
	}
}

// wanCosts are the cases that cost money or time. Their names must fit above a panel of the plot.
func wanCosts() []preset {
	overwrite := wanRow("ten overwrites", "overwrite", report.KindTraffic, 56, 4, plain(hashicorp))
	subscribers := wanRow("four subscribers a site", "subscribers", report.KindTraffic, 56, 4, plain(etcd))
	idle := wanRow("nothing is written", "idle", report.KindUpkeep, 60, IdleWarmup, plain(dragonboat))
	idle.peerWarmup = peerIdleWarmup
	// Where bytes are counted, each site must receive the changes.
	delivering := append(releaseEntrants(), PlainSetup...)
	overwrite.onRequest, idle.onRequest = delivering, delivering
	subscribers.onRequest = append(releaseEntrants(), plain(nats))
	overwrite.atOnce, subscribers.atOnce, idle.atOnce = 3, 2, 6 // few enough to keep their rates on two cores
	return []preset{
		overwrite, subscribers, idle,
		wanRow("beside an import, line half full", "import", report.KindImport, 12, 4, natsAcked, hashicorpPiped, plain(dragonboat)),
		wanRow("beside an import, line full", "import-full", report.KindImport, 6, 4, hashicorpPiped, plain(dragonboat)),
	}
}

// LargeTimeLimit bounds the load on a large state, in seconds. The load ends by itself after a few snapshots.
const LargeTimeLimit = 900

// hashicorpLarge has the library's thresholds. At 64 KiB a change, a snapshot is due after 512 MiB, as CopyCat's is.
var hashicorpLarge = entrant{hashicorp, hashicorp, strings.Fields("-snapshot-entries 8192 -trailing-logs 10240 -snapshot-interval 500ms -log-cache 2048")}

func wanLarge() []preset {
	row := func(name, wanCase string) preset {
		p := wanRow(name, wanCase, report.KindLarge, LargeTimeLimit, 0, LargeSetup...)
		p.onRequest, p.fixed = releaseEntrants(), true
		return p
	}
	return []preset{
		row("a state of 300 MB", "state-300mb"),
		row("300 MB at 25 MiB/s, over channels", "state-channels"),
		row("a state of 1 GB", "state-1gb"),
	}
}

func wanLeaders() []preset {
	far := wanRow("a far site leads at first", "far-leader", report.KindLatency, 5, 20, hashicorpPiped)
	far.peerWarmup = 2 // its leader never moves
	return []preset{far, wanRow("rolling restart", "restarts", report.KindFailover, 8, 1, natsAcked)}
}

func tcpRow(name, flags string, seconds, warmup float64) preset {
	return preset{
		name: name, command: "wan", flags: strings.Fields("-nodes 1 " + flags), kind: report.KindLatency, seconds: seconds, warmup: warmup,
		entrants: []entrant{ours, etcdUnwatched}, onRequest: releaseEntrants(), needsNamespaces: true,
	}
}

// wanTCP warms up with three writes, because CopyCat switches to BBR after two.
func wanTCP() []preset {
	const large = "-rtt 100ms,100ms,100ms -payload 262144 -ops 0.5"
	return []preset{
		tcpRow("256 KiB every 2 s, BBR available", large, 10, 6),
		tcpRow("256 KiB every 2 s, no BBR", large+" -tcp no-bbr", 10, 6),
		tcpRow("256 KiB every 2 s, no BBR, tcp_slow_start_after_idle=0", large+" -tcp keep-window", 10, 6),
	}
}

// wanLoss needs its long warm-up: a connection loses a packet about every ten seconds, and its window settles after several.
func wanLoss() []preset {
	const flags = "-rtt 100ms,300ms,300ms -payload 1024 -ops 1000 -outstanding 2000 -loss 0.0001"
	return []preset{tcpRow("1,000 changes of 1 KiB a second, 0.01 % of packets lost", flags, 30, 60)}
}
