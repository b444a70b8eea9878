package wire

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// The methods that a host answers. Numbers up to lastMethod are the host's.
const (
	MethodJoin  uint16 = 1 // a node asks a group for a replica of its own
	MethodReady uint16 = 2 // the replica is there: make it a member
	MethodPlace uint16 = 3 // a leader asks a node to get a replica
	// MethodStanding is a replica's question to its group: am I still wanted?
	MethodStanding uint16 = 8
	// MethodHosting is a leader's question to a node: have you this replica?
	MethodHosting uint16 = 9
	// MethodDisowned is a leader's request to a node without a replica. It lists Sessions, and the
	// answer lists those that the node no longer uses.
	MethodDisowned uint16 = 10
	// MethodSharedPrefix asks a leader how much of a superseded replica's log its group has committed.
	MethodSharedPrefix uint16 = 11
	// MethodPrefetch asks a data center's delegate to fetch a snapshot, and how far it is.
	MethodPrefetch uint16 = 12
	// MethodRoundTrips asks a node for its round trips to the other data centers.
	MethodRoundTrips uint16 = 13
	// MethodExit tells a node that the caller shuts down, and asks whether it does too.
	MethodExit uint16 = 14
	// MethodDismiss asks a leader to remove the learners on nodes that have said farewell.
	MethodDismiss uint16 = 15

	MethodAlter  uint16 = 16 // change a structure's options
	MethodDelete uint16 = 17 // end a structure
	MethodLives  uint16 = 18 // which incarnation of a structure lives on a node
	MethodKey    uint16 = 21 // whether a node's subscribers have a key

	// MethodTakeSnapshot asks a replica to describe its group, or to invite one of its subscribers to produce a snapshot.
	MethodTakeSnapshot uint16 = 22

	// MethodDeleteUnused is MethodDelete for a structure that has no base. The leader refuses any other.
	MethodDeleteUnused uint16 = 23

	MethodEntries  uint16 = 24 // a replica that cannot read its log asks for committed entries
	MethodRead     uint16 = 25 // a read barrier asks up to where the log is committed
	MethodHealth   uint16 = 26 // a node asks a leader whether all voters are there, and how far
	MethodWritable uint16 = 27 // and the voters' nodes whether their logs take entries

	MethodStandby uint16 = 29 // how much of the log both sites have

	MethodLoad uint16 = 31 // a node asks for the counts that balancing needs

	LastMethod uint16 = 31
)

// The codes of an answer.
const (
	codeOK uint32 = iota
	codeNotLeader
	codeUnknownGroup
	codeRefused
	codeFailed
	codeGone
	codeBusy

	codeInvalidOptions uint32 = 16
	codeUnreadable     uint32 = 17
)

// Sessions lists sessions of one structure. It has a keep-alive's encoding, of which it uses Structure and Sessions.
type Sessions = grouppb.KeepAlive

// ProtoMessage is what gogo/protobuf generates.
type ProtoMessage = grouplog.Record

// NotLeader is ErrNotLeader with a hint who is, in the term that the replica was in then.
type NotLeader struct {
	Leader id.Node
	Term   uint64
}

// Error names the likely leader.
func (e *NotLeader) Error() string {
	if e.Leader.IsZero() {
		return api.ErrNotLeader.Error()
	}
	return api.ErrNotLeader.Error() + "; " + e.Leader.String() + " may be"
}

// Unwrap returns ErrNotLeader.
func (e *NotLeader) Unwrap() error { return api.ErrNotLeader }

// AnswerFor puts an error into an answer: its text, and a code by which ask finds its kind.
func AnswerFor(err error) grouppb.Answer {
	a := grouppb.Answer{Code: codeFailed, Message: err.Error()}
	var nl *NotLeader
	switch {
	case errors.As(err, &nl):
		a.Code = codeNotLeader
		if !nl.Leader.IsZero() {
			a.Leader = nl.Leader[:]
		}
	case errors.Is(err, api.ErrUnknownGroup):
		a.Code = codeUnknownGroup
	case errors.Is(err, ErrRefused):
		a.Code = codeRefused
	case errors.Is(err, ErrGone):
		a.Code = codeGone
	case errors.Is(err, api.ErrInvalidOptions):
		a.Code = codeInvalidOptions
	case errors.Is(err, api.ErrBusy):
		a.Code = codeBusy
	case errors.Is(err, ErrUnreadable):
		a.Code = codeUnreadable
	}
	return a
}

// DecodeAnswer reads a node's answer into response, or returns the error that it carries.
func DecodeAnswer(node id.Node, data []byte, response ProtoMessage) error {
	var a grouppb.Answer
	if err := a.Unmarshal(data); err != nil {
		return fmt.Errorf("%w: answer: %w", ErrBadMessage, err)
	}
	switch a.Code {
	case codeOK:
		return response.Unmarshal(a.Body)
	case codeNotLeader:
		nl := &NotLeader{}
		if leader, err := id.NodeFromBytes(a.Leader); err == nil {
			nl.Leader = leader
		}
		return nl
	case codeUnknownGroup:
		return fmt.Errorf("%w: node %s: %s", api.ErrUnknownGroup, node, a.Message)
	case codeGone:
		return fmt.Errorf("%w: node %s: %s", ErrGone, node, a.Message)
	case codeInvalidOptions:
		return &RemoteError{Kind: api.ErrInvalidOptions, Text: a.Message}
	case codeUnreadable:
		return &RemoteError{Kind: ErrUnreadable, Text: fmt.Sprintf("node %s: %s", node, a.Message)}
	case codeRefused:
		return fmt.Errorf("%w: node %s: %s", ErrRefused, node, a.Message)
	case codeBusy:
		return fmt.Errorf("%w: node %s: %s", api.ErrBusy, node, a.Message)
	}
	return fmt.Errorf("node %s: %s", node, a.Message)
}

// RemoteError is another host's error: its text, and its kind.
type RemoteError struct {
	Kind error
	Text string
}

// Error returns the other host's text.
func (e *RemoteError) Error() string { return e.Text }

// Unwrap returns the kind.
func (e *RemoteError) Unwrap() error { return e.Kind }

// ErrRefused says that asking the same again is in vain.
var ErrRefused = errors.New("refused")

// ErrGone says that nobody wants this replica any more.
var ErrGone = errors.New("replica is not wanted any more")

// ErrUnreadable says that a replica has reached a quorum, but cannot open its snapshot.
var ErrUnreadable = errors.New("unreadable snapshot")

// Decode reads what another node has sent.
func Decode(data []byte, m interface{ Unmarshal([]byte) error }) error {
	if err := m.Unmarshal(data); err != nil {
		return fmt.Errorf("%w: %w", ErrBadMessage, err)
	}
	return nil
}

// StructureAsked reads a request into req, and which structure it is about.
func StructureAsked(request []byte, req interface {
	ProtoMessage
	GetStructure() []byte
}) (id.Structure, error) {
	if err := Decode(request, req); err != nil {
		return id.Structure{}, err
	}
	return id.StructureFromBytes(req.GetStructure())
}

// GroupNamer is a message that names a group.
type GroupNamer interface {
	GetStructure() []byte
	GetBirth() uint64
	GetRecovery() uint32
}

// GroupKey tells which group a message names.
func GroupKey(m GroupNamer) (id.Group, error) {
	s, err := id.StructureFromBytes(m.GetStructure())
	if err != nil {
		return id.Group{}, fmt.Errorf("%w: %w", ErrBadMessage, err)
	}
	return id.Group{Structure: s, Incarnation: id.Incarnation{Birth: m.GetBirth(), Recovery: m.GetRecovery()}}, nil
}
