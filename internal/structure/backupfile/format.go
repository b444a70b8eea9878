package backupfile

import (
	"errors"
	"hash/crc32"

	"github.com/copycat-replication/copycat/id"
)

const (
	magic   = "\x89CCBKUP\n"
	version = 1

	// maxFrame bounds a frame's body, and so the memory of a reader.
	maxFrame = 256 << 10
	// frameHead is the size of a frame's kind and length.
	frameHead = 5
)

// kind is the type of a frame. The numbers are stored.
type kind byte

const (
	kindHeader  kind = 1 // a Header
	kindBegin   kind = 2 // a sectionHead
	kindData    kind = 3
	kindEnd     kind = 4 // the section is complete
	kindAbandon kind = 5 // the section is void, and its structure follows again
	kindDeleted kind = 6 // the ID of a structure that was deleted during the backup
	kindTrailer kind = 7
	kindFailure kind = 8 // why the backup ends here, as text
	kindExtra   kind = 9 // one structure more than the header counts: a shard that was added during the backup
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Errors of a Reader.
var (
	// ErrCorrupt means that a stream is truncated, altered, or no backup at all.
	ErrCorrupt = errors.New("backup is corrupt or truncated")
	// ErrIncomplete means that a backup has failed before it included every structure, or lacks a part of one.
	ErrIncomplete = errors.New("backup is incomplete")
	// ErrNewerVersion means that this build cannot read the stream's version.
	ErrNewerVersion = errors.New("unknown backup version")
	// ErrAbandoned means that the current section is void. Reading continues with Next.
	ErrAbandoned = errors.New("section was abandoned")
)

// Header describes a whole backup.
type Header struct {
	Cluster    id.Cluster
	Began      int64  // Unix nanoseconds
	Structures uint32 // complete sections plus deleted structures, except the extra ones
}

type sectionHead struct {
	Structure id.Structure
	Estimate  int64 // of the section's size
}

// Progress says how much of a backup has been written or read.
type Progress struct {
	Bytes      int64   // of the stream
	Structures int     // that are finished
	Total      int     // structures in the backup
	Fraction   float64 // an estimate from 0 to 1, which gives each structure equal weight
}

// meter derives Progress from the frames that pass.
type meter struct {
	Progress
	report            func(Progress) // may be nil
	section, estimate int64
}

func (m *meter) count(k kind, size int) {
	m.Bytes += int64(frameHead + size + crc32.Size)
	switch k {
	case kindData:
		m.section += int64(size)
	case kindEnd, kindDeleted:
		m.Structures++
		m.section = 0
	case kindAbandon:
		m.section = 0
	case kindExtra:
		m.Total++
	case kindTrailer:
		m.Fraction = 1
	default:
		return
	}
	part := min(float64(m.section)/float64(max(m.estimate, 1)), 1)
	m.Fraction = max(m.Fraction, (float64(m.Structures)+part)/float64(max(m.Total, 1)))
	if m.report != nil {
		m.report(m.Progress)
	}
}
