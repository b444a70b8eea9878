package api

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/placement"
)

// Options are replicated with the group: every replica decides by the same ones.
type Options struct {
	// Voters is the group's desired number of voters, which is odd. Zero means three.
	Voters uint32
	// DataCenters is the number of data centers that voters are spread over.
	// Zero means as many as there are voters.
	DataCenters uint32
	// LearnersPerDataCenter is how many learners each data center has beside its voters.
	LearnersPerDataCenter uint32
	// MaxSessions bounds the subscriptions of a structure that may propose at
	// the same time, over all nodes. Zero means 4,096.
	MaxSessions uint32
	// PinnedDataCenters, if not empty, are the only ones where replicas may be.
	// The slice is shared and must not be changed.
	PinnedDataCenters []string
	// PreferredDataCenter is where the leader should be. Empty: anywhere.
	PreferredDataCenter string
	// A snapshot is due after that many commits, or payload bytes, whichever
	// comes first. Zero means 100,000 commits and 64 MiB.
	SnapshotEntries uint64
	SnapshotBytes   uint64
	// ReadDelay is how long each replica hides a committed entry from its subscriptions, so that read
	// barriers need no round trip. Zero means none. It needs feature level 2.
	ReadDelay time.Duration
	// VoterDataCenters orders the data centers for the voters, among placements that are equally well spread.
	// It needs feature level 4. The slice is shared and must not be changed.
	VoterDataCenters []string
}

// WithDefaults puts the defaults in place of zeros.
func (o Options) WithDefaults() Options {
	o.Voters = cmp.Or(o.Voters, 3)
	o.MaxSessions = cmp.Or(o.MaxSessions, 4096)
	o.SnapshotEntries = cmp.Or(o.SnapshotEntries, 100_000)
	o.SnapshotBytes = cmp.Or(o.SnapshotBytes, 64<<20)
	return o
}

// Encode makes a message of the options as they are; zeros stay zeros.
func (o Options) Encode() *grouppb.Options {
	return &grouppb.Options{
		Voters: o.Voters, DataCenters: o.DataCenters, MaxSessions: o.MaxSessions,
		SnapshotEntries: o.SnapshotEntries, SnapshotBytes: o.SnapshotBytes,
		LearnersPerDataCenter: o.LearnersPerDataCenter, PinnedDataCenters: o.PinnedDataCenters, PreferredDataCenter: o.PreferredDataCenter,
		ReadDelay: int64(o.ReadDelay), VoterDataCenters: o.VoterDataCenters,
	}
}

// DecodeOptions reads options as they were encoded; of nil, the zero ones.
func DecodeOptions(m *grouppb.Options) Options {
	if m == nil {
		return Options{}
	}
	return Options{
		Voters: m.Voters, DataCenters: m.DataCenters, MaxSessions: m.MaxSessions,
		SnapshotEntries: m.SnapshotEntries, SnapshotBytes: m.SnapshotBytes,
		LearnersPerDataCenter: m.LearnersPerDataCenter, PinnedDataCenters: m.PinnedDataCenters, PreferredDataCenter: m.PreferredDataCenter,
		ReadDelay: time.Duration(m.ReadDelay), VoterDataCenters: m.VoterDataCenters,
	}
}

// MaxReadDelay bounds Options.ReadDelay. It is part of the log's meaning.
const MaxReadDelay = 10 * time.Second

// ShortDelay describes a read delay that is too short for a node, whose reads therefore need round trips.
type ShortDelay struct {
	Delay     time.Duration
	RoundTrip time.Duration // of a ReadIndex request
	Enough    time.Duration // a delay that would do
}

// ErrInvalidOptions says that options contradict one another, or are out of bounds.
var ErrInvalidOptions = errors.New("invalid options of a data structure")

// Bounds of options. They are part of the log's meaning: every replica decides by them.
const (
	maxVoters         = 9  // each commit waits for a majority of them
	maxLearnersPerDC  = 16 // each gets every entry
	maxPinned         = 32
	maxListed         = 32
	maxDataCenterName = 64
)

// Option names a field of Options in an OptionsChange. The numbers are those
// of the message's fields, and part of the log's format.
type Option uint32

// The options that can be changed.
const (
	OptionVoters                Option = 1
	OptionDataCenters           Option = 2
	OptionMaxSessions           Option = 3
	OptionSnapshotEntries       Option = 4
	OptionSnapshotBytes         Option = 5
	OptionLearnersPerDataCenter Option = 6
	OptionPinnedDataCenters     Option = 7
	OptionPreferredDataCenter   Option = 8
	OptionReadDelay             Option = 9
	OptionVoterDataCenters      Option = 10
)

// OptionsChange sets some options and keeps the others, so that two changes of
// different options at the same moment do not undo each other.
type OptionsChange struct {
	Options Options
	Fields  []Option // those of Options that are set
}

// Apply returns the options after the change. The caller checks them.
func (c OptionsChange) Apply(to Options) Options {
	for _, f := range c.Fields {
		switch f {
		case OptionVoters:
			to.Voters = c.Options.Voters
		case OptionDataCenters:
			to.DataCenters = c.Options.DataCenters
		case OptionMaxSessions:
			to.MaxSessions = c.Options.MaxSessions
		case OptionSnapshotEntries:
			to.SnapshotEntries = c.Options.SnapshotEntries
		case OptionSnapshotBytes:
			to.SnapshotBytes = c.Options.SnapshotBytes
		case OptionLearnersPerDataCenter:
			to.LearnersPerDataCenter = c.Options.LearnersPerDataCenter
		case OptionPinnedDataCenters:
			to.PinnedDataCenters = c.Options.PinnedDataCenters
		case OptionPreferredDataCenter:
			to.PreferredDataCenter = c.Options.PreferredDataCenter
		case OptionReadDelay:
			to.ReadDelay = c.Options.ReadDelay
		case OptionVoterDataCenters:
			to.VoterDataCenters = c.Options.VoterDataCenters
		}
	}
	return to.WithDefaults()
}

// Check reports every fault of the options at once; zeros count as the defaults.
func (o Options) Check() error {
	o = o.WithDefaults()
	var faults []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			faults = append(faults, fmt.Errorf(format, args...))
		}
	}
	check(o.Voters%2 == 1 && o.Voters <= maxVoters, "%d voters: must be odd, and %d at most", o.Voters, maxVoters)
	check(o.DataCenters <= o.Voters, "%d data centers for %d voters", o.DataCenters, o.Voters)
	check(o.LearnersPerDataCenter <= maxLearnersPerDC, "%d learners per data center: %d at most", o.LearnersPerDataCenter, maxLearnersPerDC)
	check(len(o.PinnedDataCenters) <= maxPinned, "%d pinned data centers: %d at most", len(o.PinnedDataCenters), maxPinned)
	check(len(o.PinnedDataCenters) == 0 || int(o.DataCenters) <= len(o.PinnedDataCenters), "%d data centers, and only %d are pinned", o.DataCenters, len(o.PinnedDataCenters))
	for i, dc := range o.PinnedDataCenters {
		check(dc != "" && len(dc) <= maxDataCenterName, "pinned data center %q: its name has 1 to %d bytes", dc, maxDataCenterName)
		check(!slices.Contains(o.PinnedDataCenters[:i], dc), "pinned data center %q is there twice", dc)
	}
	check(len(o.VoterDataCenters) <= maxListed, "%d data centers for the voters: %d at most", len(o.VoterDataCenters), maxListed)
	listed := make(map[string]bool)
	for _, dc := range o.VoterDataCenters[:min(len(o.VoterDataCenters), maxListed)] {
		key := placement.DataCenterKey(dc)
		check(dc != "" && len(dc) <= maxDataCenterName, "data center %q for the voters: its name has 1 to %d bytes", dc, maxDataCenterName)
		check(!listed[key], "data center %q for the voters is listed twice", dc)
		listed[key] = true
	}
	p := o.PreferredDataCenter
	check(len(p) <= maxDataCenterName, "preferred data center %q: its name has %d bytes at most", p, maxDataCenterName)
	check(p == "" || len(o.PinnedDataCenters) == 0 || slices.Contains(o.PinnedDataCenters, p), "preferred data center %q is none of the pinned ones", p)
	check(o.ReadDelay >= 0 && o.ReadDelay <= MaxReadDelay, "read delay of %s: must be 0 to %s", o.ReadDelay, MaxReadDelay)
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrInvalidOptions, errors.Join(faults...))
}

// Placement is what placement is asked with.
func (o Options) Placement() placement.Options {
	return placement.Options{
		Voters: int(o.Voters), DataCenters: int(o.DataCenters), LearnersPerDataCenter: int(o.LearnersPerDataCenter),
		PinnedDataCenters: o.PinnedDataCenters, PreferredDataCenter: o.PreferredDataCenter, VoterDataCenters: o.VoterDataCenters,
	}
}

// Encode makes a record of the change; nonce names it to who waits for it.
func (c OptionsChange) Encode(nonce [16]byte) *grouppb.OptionsChange {
	m := &grouppb.OptionsChange{Nonce: nonce[:], Options: c.Options.Encode()}
	for _, f := range c.Fields {
		m.Fields = append(m.Fields, uint32(f))
	}
	return m
}
