package report

import (
	"fmt"
	"slices"
	"time"
)

// Metric is one figure of a result.
type Metric struct {
	Key  string // in JSON
	Name string // in tables
	Of   func(*Result) float64
	Show func(float64) string
	// Ratio says how systems are compared by it: +1 more is better, -1 less is
	// better, 0 not at all.
	Ratio int
}

var (
	given     = Metric{"ops_per_second", "op/s", func(r *Result) float64 { return r.OpsPerSecond }, thousands, 0}
	rate      = Metric{"ops_per_second", "op/s", func(r *Result) float64 { return r.OpsPerSecond }, thousands, +1}
	offered   = Metric{"offered_per_second", "offered/s", func(r *Result) float64 { return r.Offered }, thousands, 0}
	p50       = Metric{"p50_us", "p50", func(r *Result) float64 { return r.Latency.P50 }, span, -1}
	p99       = Metric{"p99_us", "p99", func(r *Result) float64 { return r.Latency.P99 }, span, -1}
	p999      = Metric{"p99_9_us", "p99.9", func(r *Result) float64 { return r.Latency.P999 }, span, -1}
	slowest   = Metric{"max_us", "max", func(r *Result) float64 { return r.Latency.Max }, span, 0}
	cpu       = Metric{"cpu_us_per_op", "CPU µs/op", func(r *Result) float64 { return r.CPU }, digits, -1}
	cores     = Metric{"cores_used", "cores", func(r *Result) float64 { return r.CoresUsed }, digits, 0}
	others    = Metric{"cores_used_by_others", "others", func(r *Result) float64 { return r.CoresOthers }, digits, 0}
	allocs    = Metric{"allocs_per_op", "allocs/op", func(r *Result) float64 { return r.AllocsPerOp }, digits, 0}
	rss       = Metric{"rss_peak_bytes", "RSS", func(r *Result) float64 { return float64(r.RSSPeak) }, Size, -1}
	anonymous = Metric{"anonymous_bytes", "anonymous", func(r *Result) float64 { return float64(r.Anonymous) }, sampledSize, -1}
	written   = Metric{"disk_bytes_per_update", "written/update", writtenPerUpdate, sampledSize, -1}
	disk      = Metric{"disk_bytes_per_payload_byte", "disk/payload", func(r *Result) float64 { return r.DiskPerByte }, digits, 0}
	sent      = Metric{"sent_bytes_per_payload_byte", "sent/payload", func(r *Result) float64 { return r.SentPerByte }, digits, 0}
	share     = Metric{"share_of_disk", "of the disk", func(r *Result) float64 { return shareOf(r.Machine.DiskRate, r) }, percent, 0}
	silence   = Metric{"silence_ms", "without commits", func(r *Result) float64 { return r.Silence * 1000 }, span, -1}
	takeover  = Metric{"takeover_ms", "next leader's first command", func(r *Result) float64 { return r.Takeover * 1000 }, span, -1}
	create    = Metric{"create_seconds", "creation", ofIdle(func(i *Idle) float64 { return i.Create * 1e6 }), span, -1}
	reopen    = Metric{"reopen_seconds", "reopening", ofIdle(func(i *Idle) float64 { return i.Reopen * 1e6 }), span, -1}
	idleCPU   = Metric{"cpu_percent_of_core", "CPU, % of a core", ofIdle(func(i *Idle) float64 { return i.CPU }), digits, -1}
	idleSent  = Metric{"sent_bytes_per_second", "sent/s", ofIdle(func(i *Idle) float64 { return i.Sent }), Size, -1}
	memory    = Metric{"memory_bytes_per_replica", "memory/replica", ofIdle(func(i *Idle) float64 { return i.Memory }), Size, -1}
	threads   = Metric{"goroutines_per_replica", "goroutines/replica", ofIdle(func(i *Idle) float64 { return i.Goroutines }), digits, 0}
	woken     = Metric{"woken_p50_us", "woken, p50", ofIdle(func(i *Idle) float64 { return i.Woken }), span, -1}
	awake     = Metric{"awake_p50_us", "awake, p50", ofIdle(func(i *Idle) float64 { return i.Awake }), span, -1}
	fill      = Metric{"fill_seconds", "filled in", ofRecovery(func(r *Recovery) float64 { return r.Fill * 1e6 }), span, 0}
	stored    = Metric{"disk_bytes", "on disk", ofRecovery(func(r *Recovery) float64 { return float64(r.Disk) }), Size, 0}
	opened    = Metric{"open_seconds", "open after", ofRecovery(func(r *Recovery) float64 { return r.Open * 1e6 }), span, -1}
	memory1   = Metric{"memory_most_1st_half", "memory, 1st half", ofSamples(firstHalf, sampleMemory), sampledSize, 0}
	memory2   = Metric{"memory_most_2nd_half", "memory, 2nd half", ofSamples(secondHalf, sampleMemory), sampledSize, -1}
	disk1     = Metric{"disk_most_1st_half", "disk, 1st half", ofSamples(firstHalf, sampleDisk), Size, 0}
	disk2     = Metric{"disk_most_2nd_half", "disk, 2nd half", ofSamples(secondHalf, sampleDisk), Size, -1}
	nodeDisk  = Metric{"disk_bytes_per_node", "disk per node", func(r *Result) float64 { return float64(r.NodeDisk) }, Size, -1}
	perByte   = Metric{"wan_bytes_per_byte", "WAN bytes per byte and site", func(r *Result) float64 { return r.Traffic.PerByte }, digits, -1}
	perMonth  = Metric{"wan_gigabytes_per_month", "WAN GB a month", func(r *Result) float64 { return r.Traffic.PerMonth }, digits, -1}
	imported  = Metric{"imported_megabytes_per_second", "import, MB/s", func(r *Result) float64 { return r.Imported / 1e6 }, digits, +1}
	committed = Metric{"first_commit_seconds", "first commit after", ofRecovery(func(r *Recovery) float64 { return r.FirstCommit * 1e6 }), span, -1}
)

// cycleMetrics are those of KindLarge.
var cycleMetrics = []Metric{
	perByte,
	{"cycle_written_bytes", "written between a distant site's snapshots", func(r *Result) float64 { return float64(r.Cycle.Written) }, gigabytes, 0},
	{"distant_disk_peak_bytes", "peak disk, distant site", func(r *Result) float64 { return float64(r.Cycle.DistantDisk) }, gigabytes, -1},
	{"largest_disk_peak_bytes", "peak disk, any site", func(r *Result) float64 { return float64(r.Cycle.LargestDisk) }, gigabytes, -1},
	{"replayed_bytes", "restart: log to replay", func(r *Result) float64 { return float64(r.Cycle.Replayed) }, gigabytes, 0},
	{"replay_seconds", "restart: log replayed after", func(r *Result) float64 { return r.Cycle.Replay * 1e6 }, span, -1},
	{"restart_seconds", "restart: current after", func(r *Result) float64 { return r.Cycle.Restart * 1e6 }, span, -1},
	{"restart_cpu_seconds", "restart: CPU time", func(r *Result) float64 { return r.Cycle.RestartCPU * 1e6 }, span, -1},
}

// gigabytes shows bytes in units of 10^9, in which the large states are given.
func gigabytes(bytes float64) string { return digits(bytes/1e9) + " GB" }

// writtenPerUpdate is what one node wrote to its disk for each update, if every second operation was one.
func writtenPerUpdate(r *Result) float64 {
	if r.Ops == 0 {
		return 0
	}
	return 2 * float64(r.DiskBytes) / float64(r.Ops) / float64(r.Plan.Nodes)
}

// The halves of the time in which samples were taken: what does not grow has no
// more in the second one.
func firstHalf(all []Sample) []Sample  { return all[:len(all)/2] }
func secondHalf(all []Sample) []Sample { return all[len(all)/2:] }

func sampleMemory(s Sample) float64 { return float64(s.Memory) }
func sampleDisk(s Sample) float64   { return float64(s.Disk) }

// sampledSize shows bytes; none, where no samples were taken.
func sampledSize(bytes float64) string {
	if bytes == 0 {
		return "-"
	}
	return Size(bytes)
}

// ofSamples is the most of something in some of the samples.
func ofSamples(which func([]Sample) []Sample, f func(Sample) float64) func(*Result) float64 {
	return func(r *Result) (most float64) {
		for _, s := range which(r.Samples) {
			most = max(most, f(s))
		}
		return most
	}
}

func ofIdle(f func(*Idle) float64) func(*Result) float64 {
	return func(r *Result) float64 {
		if r.Idle == nil {
			return 0
		}
		return f(r.Idle)
	}
}

func ofRecovery(f func(*Recovery) float64) func(*Result) float64 {
	return func(r *Result) float64 {
		if r.Recovery == nil {
			return 0
		}
		return f(r.Recovery)
	}
}

// siteMetric is one figure of Result.Sites in one data center. It is 0 for a run that lacks it.
func siteMetric(figure string, center int) Metric {
	name := fmt.Sprintf("%s, site %d", figure, center+1)
	return Metric{name, name, func(r *Result) float64 {
		at := slices.IndexFunc(r.Sites, func(row SiteRow) bool { return row.Figure == figure })
		if at < 0 || center >= len(r.Sites[at].Milliseconds) {
			return 0
		}
		return r.Sites[at].Milliseconds[center] * 1000
	}, span, -1}
}

// The kinds of measurement, for Case.Measure. Result.Measure has only those that -measure names, KindFailover, KindTakeover and KindFleet.
const (
	KindLoad     = "load"
	KindIdle     = "idle"
	KindRecovery = "recovery"
	KindDisk     = "disk"
	KindFailover = "failover"
	KindTakeover = "takeover" // a program's leader is lost
	KindRate     = "rate"     // the throughput is given, so latency and cost are compared
	KindSteady   = "steady"   // disk use is sampled under a given load
	KindOverload = "overload" // more is offered than the system takes
	KindBytes    = "bytes"    // large changes, with the share of the disk's rate that they reach
	KindMixed    = "mixed"    // reads and updates in turn
	KindSites    = "sites"    // a client in each data center
	KindLatency  = "latency"  // only the latency is compared
	KindImport   = "import"   // the latency beside an import, and the import's throughput
	KindTraffic  = "traffic"  // bytes between data centers for each written byte
	KindLarge    = "large"    // the same for a large state, with its disk space and a restart
	KindFleet    = "fleet"    // the costs of NonVoting pods and their storage nodes
	KindUpkeep   = "upkeep"   // bytes between data centers while nothing is written
)

// Metrics are the figures in the table of a single run.
func Metrics(measure string) []Metric {
	switch measure {
	case KindOverload:
		return []Metric{rate, offered, p50, p99, p999, slowest, cpu, cores, others, rss, memory1, memory2}
	case KindIdle:
		return []Metric{idleCPU, idleSent, memory, threads, rss, anonymous, create, reopen, woken, awake, others}
	case KindFailover:
		return []Metric{silence, given, p50, p99, cpu, rss, others}
	case KindTakeover:
		return []Metric{takeover}
	case KindRecovery:
		return []Metric{committed, opened, fill, stored, rss, others}
	case KindDisk:
		return []Metric{nodeDisk}
	}
	return []Metric{rate, p50, p99, p999, slowest, cpu, cores, others, allocs, rss, anonymous, disk, share, sent}
}

// span shows microseconds with three digits that matter. None were not measured:
// nothing takes no time.
func span(us float64) string {
	switch d := time.Duration(us * float64(time.Microsecond)); {
	case us == 0:
		return "-"
	case d >= 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d >= time.Second:
		return fmt.Sprintf("%.2f s", d.Seconds())
	case d >= 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", us/1000)
	case d >= time.Millisecond:
		return fmt.Sprintf("%.2f ms", us/1000)
	}
	return fmt.Sprintf("%.0f µs", us)
}

// shareOf is how much of what the disk takes, in bytes a second, goes into the payloads of all
// copies: 1 would be no bytes but those, and a disk that never waits.
func shareOf(disk float64, r *Result) float64 {
	if disk == 0 {
		return 0
	}
	return r.OpsPerSecond * float64(r.Plan.Payload) * float64(r.Plan.Nodes) / disk
}

func percent(f float64) string { return fmt.Sprintf("%.0f %%", 100*f) }

func thousands(f float64) string {
	s := fmt.Sprintf("%.0f", f)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func digits(f float64) string {
	if f >= 100 {
		return fmt.Sprintf("%.0f", f)
	}
	return fmt.Sprintf("%.2f", f)
}

// Size prints a number of bytes as the tables do.
func Size(bytes float64) string {
	switch {
	case bytes >= 10<<30:
		return fmt.Sprintf("%.1f GB", bytes/(1<<30))
	case bytes >= 10<<20:
		return fmt.Sprintf("%.0f MB", bytes/(1<<20))
	case bytes >= 1<<20:
		return fmt.Sprintf("%.1f MB", bytes/(1<<20))
	}
	return fmt.Sprintf("%.1f kB", bytes/(1<<10))
}
