// Package inquiry lets a program's handle of a ready-made structure answer the data commands of copycat, so
// that a command need not copy the structure.
//
// The handle publishes an [Offer] in its node's [Registry]. For each request, a [Client] has its node find
// such a subscriber, and then sends the request there. Without one, the command opens a copy through package
// mirror, whose handle answers the same requests.
//
// # Encrypted structures
//
// The subscriber sends a key record with a fresh salt, under which the request and the answer are sealed. It
// accepts each record once, so a node that relays a request can neither read nor repeat it.
package inquiry

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/gob"
	"errors"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// Op says what a Request asks for. The names are part of the protocol.
type Op string

// The operations.
const (
	Get          Op = "get" // no row: the key is absent
	Put          Op = "put"
	Delete       Op = "delete"
	List         Op = "list"
	Watch        Op = "watch" // without a cursor it only returns that of the present
	Claims       Op = "claims"
	Break        Op = "break"
	Hold         Op = "hold" // only for a copy, with the session in Number; the row has the token, and the answer lasts as long as the hold
	Depth        Op = "depth"
	DeadLetters  Op = "dead letters"
	Events       Op = "events"
	DeletePrefix Op = "delete prefix" // the row has the number of keys
	Enqueue      Op = "enqueue"
	Requeue      Op = "requeue"
	Discard      Op = "discard"
	Leader       Op = "leader" // no row: nobody leads
)

// Variants for a map or a sharded store. They are operations and not fields, because an older subscriber would ignore a field, and leaves
// an unknown operation to the command's own copy.
const (
	GetAt    Op = "get at"    // with the revision in Number
	ListAt   Op = "list at"   // likewise
	PutIf    Op = "put if"    // with an Edit, and a value of any size
	DeleteIf Op = "delete if" // with an Edit
	Trim     Op = "trim"      // drops the history
	TrimAt   Op = "trim at"   // only through the revision in Number
)

// Operations on an event log's consumers. The name is in Key.
const (
	Consumers      Op = "consumers"     // each row has the log's next offset in Number
	MoveConsumer   Op = "move consumer" // to the offset in Number
	DeleteConsumer Op = "delete consumer"
)

// Request is one step of a data command.
type Request struct {
	Op     Op
	Key    string // or the prefix, for List, Watch and DeletePrefix
	Value  string
	TTL    time.Duration // for Hold, the longest wait; negative: no limit
	Values bool          // List includes them
	Limit  uint64        // the first keys of List, unless it is zero; the last events of Events
	Number uint64        // the token for Break; the first offset for Events, unless it is zero
	IDs    []uint64      // of dead letters
	Follow bool          // with a cursor, the answer continues until the context ends
	Cursor string        // of the previous answer
	Edit   Edit
}

// Writes reports whether the request changes the structure.
func (r Request) Writes() bool {
	return slices.Contains([]Op{Put, PutIf, Delete, DeleteIf, DeletePrefix, Trim, TrimAt, Break, Enqueue, Requeue, Discard, MoveConsumer, DeleteConsumer}, r.Op)
}

func (r Request) waits() bool { return r.Follow && r.Cursor != "" }

// Row is one result. The operation decides which fields are set.
type Row struct {
	Key, Value string
	Number     uint64    // a revision, token, term, offset or item ID
	Time       time.Time // of a key's expiry, an event, or a dead letter's last failure
	Event      string    // of Watch: put, delete or expire
	Existed    bool      // of Put and Delete
	Refusal    Refusal   // of PutIf and DeleteIf
	Lease      uint64    // of a map's key
	Session    uint64    // likewise
	Attempts   int       // of a dead letter
	Claim      *Claim    // its label is the Value
	Queue      *Queue
	Consumer   *Consumer
}

// Claim is a holder of a lock, or a waiter.
type Claim struct {
	Held, Shared bool
	Session      uint64
	Node         id.Node // of the session; not set by an Answerer
}

// Queue is the answer to Depth.
type Queue struct {
	Ready    int   `json:"ready"`
	Delayed  int   `json:"delayed"`
	InFlight int   `json:"in_flight"`
	Dead     int   `json:"dead"`
	Bytes    int64 `json:"bytes"`
	Capacity int   `json:"capacity"`
	MaxBytes int64 `json:"max_bytes"`
}

// Consumer is how far a consumer is behind its event log.
type Consumer struct {
	Offset uint64        `json:"offset"`
	Lag    uint64        `json:"lag"`    // retained events that it has not processed
	Bytes  int64         `json:"bytes"`  // of those
	Age    time.Duration `json:"age_ns"` // of the first of them
	Lost   uint64        `json:"lost"`   // dropped events that it has not processed
	Holds  bool          `json:"holds"`  // a full log waits for it
}

// Answerer passes the results of a request to yield, and returns the first error of that. A cursor that is not
// empty continues the answer on any copy of the structure. With Request.Follow it is also valid when ctx has ended.
type Answerer func(ctx context.Context, req Request, yield func(Row) error) (cursor string, err error)

var (
	// ErrUnanswered means that a request has had no effect, and that another copy may answer it.
	ErrUnanswered = errors.New("no subscriber has answered")
	// ErrFull is the error of a yield that takes no more rows. An Answerer that can continue returns a cursor instead.
	ErrFull = errors.New("the answer is too large")
)

// The operations of the control protocol.
var (
	// Find looks for a subscriber.
	Find = nodestatus.Operation[Search, Found]{Path: "/find-subscriber"}
	// Ask passes a request to the subscriber that was found.
	Ask = nodestatus.Operation[Envelope, Reply]{Path: "/ask-subscriber"}
)

// Search names a structure's incarnation.
type Search struct {
	nodestatus.Location
	First id.Node `json:"first,omitzero"` // is asked before all others
}

// Found describes a structure, and its subscriber unless Node is zero.
type Found struct {
	ReadDelay time.Duration `json:"read_delay_ns"`
	Node      id.Node       `json:"node,omitzero"`
	Kind      string        `json:"kind,omitempty"`
	Key       []byte        `json:"key,omitempty"` // a crypt.Key for one request, if the structure is encrypted
}

// Envelope carries a Request.
type Envelope struct {
	Group  id.Group      `json:"group"`
	Node   id.Node       `json:"node"`
	Key    []byte        `json:"key,omitempty"`
	Within time.Duration `json:"within_ns"`
	Wait   time.Duration `json:"wait_ns"` // for the first row, when following
	Writes bool          `json:"writes,omitempty"`
	Body   []byte        `json:"body"`
}

// Reply carries an answer. It has no body if the request has not reached a subscriber.
type Reply struct {
	Body []byte `json:"body"`
}

// answer is the body of a Reply. Bodies are in gob, because keys and values are any bytes.
type answer struct {
	Rows       []Row
	Cursor     string
	Error      string
	Unanswered bool
	Full       bool
}

func encode[T Request | answer](body T) ([]byte, error) {
	var out bytes.Buffer
	err := gob.NewEncoder(&out).Encode(body)
	return out.Bytes(), err
}

func decode[T Request | answer](data []byte) (body T, _ error) {
	err := gob.NewDecoder(bytes.NewReader(data)).Decode(&body)
	return body, err
}

// purpose binds a sealed request to its structure.
func purpose(s id.Structure) string { return "inquiry " + s.String() }

func random(p []byte) error {
	_, err := rand.Read(p)
	return err
}
