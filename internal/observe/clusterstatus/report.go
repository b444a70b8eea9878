package clusterstatus

import (
	"bytes"
	"compress/flate"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	reportMagic = "CCR1"
	// maxReport bounds a decompressed report. It holds the 131,072 replicas that gossip allows a node.
	maxReport = 64 << 20
)

// ErrDown says that a node answers on neither of its ports.
var ErrDown = errors.New("it is stopped or cut off")

// Report is what one node says about itself.
type Report struct {
	Replicas   []Replica
	Conditions []Condition
	Events     []Event
	RTT        map[string]time.Duration // by node ID
	// Cataloged lists the structures in the node's copy of the catalog at CatalogIndex, which is 0 without a copy.
	Cataloged    []id.Structure
	CatalogIndex uint64
	Labels       []Label
	Version      string // see Node.Version
	Vitals       Vitals
	ReplaceAfter time.Duration
}

// Replica is one replica's view of its group.
type Replica struct {
	Group                  id.Group
	ID                     id.Replica
	Term, Applied, Commits uint64
	Bytes                  int64
	Leads                  bool
	Prepared               bool // the structure's creation is undecided
	Stalled                bool // it cannot acknowledge entries
	Quiesced               bool
	Deleted                bool
	Waits                  string // why the leader cannot reach the desired placement
	Members                []Member
	Keys                   []uint32 // that an encrypted structure needs
	Paired                 bool     // it leads, and measures StandbyLag
	StandbyLag             time.Duration
	NoStandby              string
	Level                  uint32 // the feature level, if HasLevel
	HasLevel               bool
	VoterDataCenters       []string
	Pinned                 []string
}

// Members lists the members of a group in the order of their IDs. Every form of a structure's status begins with it.
func Members(g *api.GroupStatus) (all []Member) {
	nodes := make(map[id.Replica]id.Node)
	maps.Copy(nodes, g.Voters)
	maps.Copy(nodes, g.Outgoing)
	maps.Copy(nodes, g.Learners)
	for _, replica := range slices.Sorted(maps.Keys(nodes)) {
		m := Member{Replica: replica, Node: nodes[replica].String(), Leader: replica == g.Leader}
		_, m.Voter = g.Voters[replica]
		_, m.Outgoing = g.Outgoing[replica]
		missing, isMissing := g.Missing[replica]
		m.Down, m.GiveUp, m.Lost = isMissing, missing.GiveUp, missing.Lost
		if match, known := g.Match[replica]; known {
			m.Lag = g.Commit - min(match, g.Commit)
		}
		all = append(all, m)
	}
	return all
}

// Encode returns the report's wire format.
func (r *Report) Encode() ([]byte, error) {
	out := bytes.NewBufferString(reportMagic)
	w, err := flate.NewWriter(out, flate.BestSpeed)
	if err == nil {
		err = errors.Join(gob.NewEncoder(w).Encode(r), w.Close())
	}
	return out.Bytes(), err
}

// DecodeReport reads a node's answer.
func DecodeReport(answer []byte) (*Report, error) {
	body, ok := bytes.CutPrefix(answer, []byte(reportMagic))
	if !ok {
		return nil, errors.New("unreadable status report")
	}
	r := new(Report)
	if err := gob.NewDecoder(io.LimitReader(flate.NewReader(bytes.NewReader(body)), maxReport)).Decode(r); err != nil {
		return nil, fmt.Errorf("unreadable status report: %w", err)
	}
	return r, nil
}

// Survey is everything that one node has collected.
type Survey struct {
	ClusterID string
	Self      string // the collecting node
	At        time.Time
	Catalog   id.Structure
	Peers     []Peer   // including Self
	Standby   *Standby // only the sites; nil if there is no standby site
	// Gossiped describes, from gossip's directory, the structures whose members no report lists.
	Gossiped []Replica
	Upgrade  *UpgradeFacts
}

// Peer is a node as gossip describes it, with its report or the reason why there is none.
type Peer struct {
	Node   Node
	Report *Report
	Err    error
}
