package report

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
)

// Format is the version of Result. A reader refuses a greater one.
const Format = 1

// ErrNewerFormat says that a result was written by a newer version.
var ErrNewerFormat = errors.New("result of a newer format")

// Result is one run.
type Result struct {
	Format   int       `json:"format"`
	System   string    `json:"system"`
	Settings string    `json:"settings,omitempty"` // of the system, where they are not its defaults
	Command  string    `json:"command"`
	Began    time.Time `json:"began"`
	Run      int       `json:"run"` // counted from 1
	Runs     int       `json:"runs"`

	Plan    load.Plan       `json:"plan"`
	Machine measure.Machine `json:"machine"`

	Ops          uint64   `json:"ops"`
	OpsPerSecond float64  `json:"ops_per_second"`
	Offered      float64  `json:"offered_per_second,omitempty"` // with Plan.Overload
	PerSecond    []uint64 `json:"ops_by_second"`
	Latency      Latency  `json:"latency_us"`

	// Of this process: all replicas, all proposers and the harness together. CPU and CoresUsed
	// have the kernel's threads in them, too: see measure.Usage.
	CPU          float64 `json:"cpu_us_per_op"`
	CPUUser      float64 `json:"cpu_user_us_per_op"`
	CPUSystem    float64 `json:"cpu_system_us_per_op"`
	CPUKernel    float64 `json:"cpu_kernel_threads_us_per_op,omitempty"`
	CoresUsed    float64 `json:"cores_used"`
	CoresOthers  float64 `json:"cores_used_by_others"` // other processes, and the machine's own host
	RSSPeak      uint64  `json:"rss_peak_bytes"`
	Anonymous    uint64  `json:"anonymous_bytes"` // resident at the end of the window: Linux records no peak of it
	AllocsPerOp  float64 `json:"allocs_per_op"`
	AllocBytes   float64 `json:"alloc_bytes_per_op"`
	Collections  uint32  `json:"garbage_collections"`
	PayloadBytes uint64  `json:"payload_bytes"`
	DiskBytes    uint64  `json:"disk_bytes_written"`
	CallBytes    uint64  `json:"write_call_bytes"` // files and sockets
	DiskPerByte  float64 `json:"disk_bytes_per_payload_byte"`
	SentBytes    uint64  `json:"sent_bytes"` // over TCP, by all nodes
	SentPerByte  float64 `json:"sent_bytes_per_payload_byte"`
	// Silence is the longest time in which some proposer had nothing applied, of
	// those that began in the window: one that outlasts it counts to its end.
	Silence float64 `json:"silence_ms"`
	// Takeover is the time from a fault of the program's leader until the next leader's first command was applied.
	Takeover float64 `json:"takeover_ms,omitempty"`

	Errors Errors `json:"errors"`

	// Measure is "load", "idle", "failover", "takeover", "recovery", "disk" or "fleet"; empty: load.
	Measure  string    `json:"measure,omitempty"`
	Idle     *Idle     `json:"idle,omitempty"`
	Recovery *Recovery `json:"recovery,omitempty"`
	Samples  []Sample  `json:"samples,omitempty"`
	NodeDisk int64     `json:"disk_bytes_per_node,omitempty"`
	Sites    []SiteRow `json:"sites,omitempty"`
	Fleets   []Fleet   `json:"fleets,omitempty"`
	// Emulation is nil for plain loopback.
	Emulation *Emulation `json:"emulation,omitempty"`
	// Imported is what an import committed beside the measured load, in payload bytes per second.
	Imported float64 `json:"imported_bytes_per_second,omitempty"`
	Traffic  Traffic `json:"wan_traffic,omitzero"`
	Cycle    Cycle   `json:"snapshot_cycle,omitzero"`
	Limits   *Limits `json:"limits,omitempty"`
	// Caveat is a remark on what the setup of the run leaves out.
	Caveat string `json:"caveat,omitempty"`
}

// Traffic is what crossed the emulated lines between data centers, in both directions and with IP headers.
type Traffic struct {
	Bytes uint64 `json:"bytes"`
	// PerByte divides Bytes by the written bytes, and by the number of data centers other than the writer's.
	PerByte float64 `json:"per_written_byte_and_site,omitempty"`
	// PerMonth extends an idle cluster's Bytes to 30 days, in units of 10^9 bytes.
	PerMonth float64 `json:"gigabytes_per_month,omitempty"`
}

// Cycle is what a large state costs beside its Traffic. A cycle runs from one snapshot of a distant site to the next.
type Cycle struct {
	Written     int64 `json:"written_bytes"` // in one cycle
	DistantDisk int64 `json:"distant_disk_peak_bytes"`
	LargestDisk int64 `json:"largest_disk_peak_bytes"` // of any node
	// Replayed is the distant site's log after its snapshot, when its process was killed.
	Replayed int64 `json:"replayed_bytes"`
	// Replay runs from the start of the next process until that has applied this log, and Restart until it is current.
	// RestartCPU is its CPU time by then.
	Replay     float64 `json:"replay_seconds"`
	Restart    float64 `json:"restart_seconds"`
	RestartCPU float64 `json:"restart_cpu_seconds"`
}

// Limits are the best figures that the links and disks of a run allow. Zero means that a figure has none.
type Limits struct {
	Latency      float64   `json:"latency_us,omitempty"`
	OpsPerSecond float64   `json:"ops_per_second,omitempty"`
	Silence      float64   `json:"silence_ms,omitempty"`
	PerByte      float64   `json:"per_written_byte_and_site,omitempty"`
	Sites        []SiteRow `json:"sites,omitempty"`
}

// of reads a metric as from a run that reached all limits.
func (l *Limits) of(m Metric) float64 {
	return m.Of(&Result{
		Latency: Latency{P50: l.Latency, P99: l.Latency, P999: l.Latency}, OpsPerSecond: l.OpsPerSecond,
		Silence: l.Silence, Traffic: Traffic{PerByte: l.PerByte}, Sites: l.Sites,
	})
}

// SiteRow is one figure of a WAN case with clients, for each data center.
type SiteRow struct {
	Figure       string    `json:"figure"`
	Milliseconds []float64 `json:"ms"`
}

// Emulation says what network stood between the nodes, and how well it held.
type Emulation struct {
	Mode       string  `json:"mode"`
	Congestion string  `json:"congestion"`
	RoundTrip  float64 `json:"rtt_measured_p50_us"` // at rest, before the run
	LateP99    float64 `json:"late_p99_us"`         // of packets, behind their time
	Lost       uint64  `json:"lost"`                // segments, as was asked for
	Dropped    uint64  `json:"dropped"`             // other packets: by a full queue before a rate, or where it did not hold
}

// Idle is what structures cost that nothing is proposed to.
type Idle struct {
	Create     float64 `json:"create_seconds"` // all of them
	Reopen     float64 `json:"reopen_seconds"` // nodes and structures
	CPU        float64 `json:"cpu_percent_of_core"`
	Sent       float64 `json:"sent_bytes_per_second"` // over TCP, by all nodes
	Memory     float64 `json:"memory_bytes_per_replica"`
	Goroutines float64 `json:"goroutines_per_replica"`
	// Woken is the median latency of single proposals to idle structures, Awake of the
	// next one to the same structures right after that; in microseconds, 0: not measured.
	Woken float64 `json:"woken_p50_us,omitempty"`
	Awake float64 `json:"awake_p50_us,omitempty"`
}

// Recovery is how long nodes take to come back.
type Recovery struct {
	Filled      int64   `json:"filled_bytes"` // of payloads, before
	Disk        int64   `json:"disk_bytes"`   // of all nodes
	Fill        float64 `json:"fill_seconds"`
	Open        float64 `json:"open_seconds"`         // until all nodes run and know their leaders
	FirstCommit float64 `json:"first_commit_seconds"` // until the first new proposal was applied; both from the start
}

// Sample is one look during a run.
type Sample struct {
	At     float64 `json:"at_seconds"` // since the load began
	Rate   float64 `json:"ops_per_second"`
	Memory uint64  `json:"memory_bytes"`
	Disk   int64   `json:"disk_bytes"`
}

// Latency is in microseconds.
type Latency struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p99_9"`
	Max  float64 `json:"max"`
}

// Errors counts what should be zero.
type Errors struct {
	Failed     uint64 `json:"failed"`
	Broken     uint64 `json:"order_broken"`
	Unfinished uint64 `json:"unfinished"`
	Warnings   uint64 `json:"warnings"`
	Skipped    uint64 `json:"skipped,omitempty"` // commits that came as a part of a snapshot: no fault, but less work
	First      string `json:"first,omitempty"`
}

// ErrorsOf takes them from what a load brought.
func ErrorsOf(o load.Outcome) Errors {
	e := Errors{Failed: o.Failed, Broken: o.Broken, Unfinished: o.Unfinished, Warnings: o.Warnings, Skipped: o.Skipped}
	if o.FirstError != nil {
		e.First = o.FirstError.Error()
	}
	return e
}

// Count is the number of things that must not happen.
func (e Errors) Count() uint64 { return e.Failed + e.Broken + e.Unfinished }

// Any tells whether the run's figures are not to be trusted.
func (e Errors) Any() bool { return e.Count() > 0 }

// Merge adds those of another process of the same run.
func (e *Errors) Merge(o Errors) {
	*e = Errors{
		Failed: e.Failed + o.Failed, Broken: e.Broken + o.Broken, Unfinished: e.Unfinished + o.Unfinished,
		Warnings: e.Warnings + o.Warnings, Skipped: e.Skipped + o.Skipped, First: cmp.Or(e.First, o.First),
	}
}

// Tell writes what there is to say of a run's errors: nothing, if all went well.
func (e Errors) Tell(w io.Writer, run int) {
	if e.Skipped > 0 {
		fmt.Fprintf(w, "run %d: subscribers that lagged got %d changes as a part of a snapshot\n", run, e.Skipped)
	}
	if e.First != "" {
		fmt.Fprintf(w, "run %d: %d failed, %d missing or out of order, %d unfinished, %d warnings; the first: %s\n",
			run, e.Failed, e.Broken, e.Unfinished, e.Warnings, e.First)
	}
}

// Add puts what was done and what it cost into the result.
func (r *Result) Add(o load.Outcome, used measure.Usage, took time.Duration, peak uint64) {
	r.Ops = o.Ops
	r.OpsPerSecond = float64(o.Ops) / r.Plan.Seconds
	r.Offered, r.PerSecond = o.Offered, o.PerSecond
	r.Imported = float64(o.Imported) * float64(r.Plan.ImportPayload) / r.Plan.Seconds
	r.Latency = latencyOf(o.Latency, o.Slowest)
	r.AddUsage(used, took, peak)
	r.Collections = used.Collections
	r.PayloadBytes = o.Ops * uint64(r.Plan.Payload)
	r.DiskBytes, r.CallBytes, r.SentBytes = used.DiskWritten, used.CallWritten, used.Sent
	r.Silence = o.Silence.Seconds() * 1000
	r.Errors = ErrorsOf(o)
	if o.Ops == 0 {
		return
	}
	n := float64(o.Ops)
	r.CPUUser, r.CPUSystem, r.CPUKernel = micros(used.User)/n, micros(used.System)/n, micros(used.Kernel)/n
	r.CPU = r.CPUUser + r.CPUSystem + r.CPUKernel
	r.AllocsPerOp, r.AllocBytes = float64(used.Allocations)/n, float64(used.Allocated)/n
	r.DiskPerByte = float64(r.DiskBytes) / float64(r.PayloadBytes)
	r.SentPerByte = float64(r.SentBytes) / float64(r.PayloadBytes)
}

// AddUsage puts only what it cost into the result, where nothing was to be done.
func (r *Result) AddUsage(used measure.Usage, took time.Duration, peak uint64) {
	own := used.CPU() + used.Kernel
	r.CoresUsed = own.Seconds() / took.Seconds()
	r.CoresOthers = used.OtherCores(took, 0)
	r.RSSPeak = peak
	r.Anonymous = used.Anonymous
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

func latencyOf(h *hdrhistogram.Histogram, slowest time.Duration) Latency {
	at := func(q float64) float64 {
		// The histogram answers with the upper end of a bucket.
		return min(float64(h.ValueAtQuantile(q))/1000, micros(slowest))
	}
	return Latency{
		Mean: h.Mean() / 1000, P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: micros(slowest),
	}
}
