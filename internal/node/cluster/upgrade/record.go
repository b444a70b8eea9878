// Package upgrade keeps the cluster's final level, which gates the automatic raises of structures' feature levels.
// Until an upgrade is final, an unchanged program writes nothing that the earlier release cannot read.
//
// The final level only rises. Each node stores it in node.json and publishes it in gossip, and adopts
// the highest value that it sees. The operator's hold and the start of the week spread in the
// same way. A catalog command would not do, because it would itself end the rollback.
package upgrade

import (
	"encoding/binary"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

const (
	// Ungated is the lowest final level: that of a node that has yet to join, and of the oldest stored directories.
	Ungated = 2
	// LastGated is the highest level that has an automatic raise. Only a program's own use raises a structure above it,
	// so an upgrade from a release of this level has nothing to finalize. Raise it with the next automatic feature.
	LastGated = 7
	// lastUnrecorded is the level of the last release without a record. Its directories may have structures of that level.
	lastUnrecorded = 3
	// Week is how long an upgrade stays open after the last node was upgraded.
	Week = 7 * 24 * time.Hour
)

// Cause says why the final level has its value. The numbers are stored and gossiped.
type Cause uint8

// The values of Cause.
const (
	Inherited Cause = iota // an earlier release ran at this level
	Founded
	ByOperator
	ByTime
	Restored
)

// String returns the cause as a clause.
func (c Cause) String() string {
	switch c {
	case Founded:
		return "the cluster was founded at that level"
	case ByOperator:
		return "an operator finalized the upgrade"
	case ByTime:
		return "the upgrade became final a week after the last node was upgraded"
	case Restored:
		return "the cluster was restored from a backup"
	}
	return "an earlier release already ran at that level"
}

// stage is how far a node thinks that an open upgrade has come.
type stage uint8

const (
	watching stage = iota // the week runs, or is held; or the upgrade is final
	blocked               // the node knows an older node, or one of unknown level
	due                   // the week is over by the node's clock
)

// statement is what a node publishes.
type statement struct {
	final, hold, since uint32
	cause              Cause
	stage              stage
}

const statementBytes = 11

func publish(r datadir.Upgrade, st stage) string {
	b := binary.BigEndian.AppendUint32([]byte{byte(r.Final), r.Cause, byte(st)}, r.Hold)
	return string(binary.BigEndian.AppendUint32(b, r.Since))
}

// statementOf returns what a node has published.
func statementOf(o gossip.Node) (_ statement, published bool) {
	b := []byte(o.Upgrade)
	if len(b) < statementBytes { // release 0.15 appends a byte, and a later release may append fields
		return statement{}, false
	}
	return statement{
		final: uint32(b[0]), cause: Cause(b[1]), stage: stage(b[2]), hold: binary.BigEndian.Uint32(b[3:]), since: binary.BigEndian.Uint32(b[7:]),
	}, true
}

// initial returns the record with which a build of the given level starts on a directory.
func initial(self datadir.Identity, level uint32) datadir.Upgrade {
	r := self.Upgrade
	switch {
	case self.Cluster.IsZero(): // it adopts the record of the cluster that it joins
		return datadir.Upgrade{Level: level, Final: Ungated}
	case isRestored(self): // it is a new cluster, which no older node has run
		r.Final, r.Cause = level, uint8(Restored)
	case r.Final == 0 && self.Required != nil: // only the last release without a record writes that field
		r.Final = lastUnrecorded
	case r.Final == 0:
		r.Final = Ungated
	}
	r.Waiting = r.Final < level && (r.Waiting || r.Level != level)
	r.Level = level
	return r
}

// isRestored reports whether a restore has written a member's directory, and no node has run on it since. A node
// that has run has raised the incarnation. If it has stored a final level, it has stored its own level too.
func isRestored(self datadir.Identity) bool {
	return self.Incarnation == 1 || self.Upgrade.Final != 0 && self.Upgrade.Level == 0
}

// merge adopts the highest values that the nodes have published.
func merge(r datadir.Upgrade, nodes []gossip.Node) datadir.Upgrade {
	for _, o := range nodes {
		s, _ := statementOf(o)
		r = raise(r, s.final, s.cause)
		r.Hold, r.Since = max(r.Hold, s.hold), max(r.Since, s.since)
	}
	return r
}

func raise(r datadir.Upgrade, final uint32, why Cause) datadir.Upgrade {
	if final > r.Final {
		r.Final, r.Cause = final, uint8(why)
	}
	return r
}

func isHeld(r datadir.Upgrade) bool { return r.Hold%2 == 1 }

func withHold(r datadir.Upgrade, hold bool) datadir.Upgrade {
	if isHeld(r) != hold {
		r.Hold++
	}
	return r
}

func weekEnd(r datadir.Upgrade) time.Time { return time.Unix(int64(r.Since), 0).Add(Week) }
