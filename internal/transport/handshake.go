package transport

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// identity is what one side of a handshake knows and is.
type identity struct {
	cluster     id.Cluster
	node        id.Node
	incarnation uint64
	instance    uint64 // of the process, by chance; 0: not to be told
	key         []byte
	otherKeys   [][]byte // that a dialer may have as well
	binding     []byte   // ties the proofs to the TLS session, if there is one
	nonce       [nonceSize]byte

	credentials *credentials // from which the keys and tls come
	tls         *tls.Config  // for a dialer; nil: it uses no certificates
	keyOptional bool         // a listener also admits nodes without a key
	proven      []byte       // set by the handshake: the key that both sides have proven

	address, floor, candidate uint64 // for a dialer's hello
	unwatched                 bool   // a stall of this handshake starts no check of the paths
	secured                   bool   // the dialer must use exactly these credentials: see Secured
}

// remoteNode is what a handshake has found out about the other side.
type remoteNode struct {
	node        id.Node // zero: it never said
	incarnation uint64
	instance    uint64 // 0: it did not say
	purpose     purpose
	idle        time.Duration

	address, floor, candidate uint64   // from a dialer's hello
	at                        endpoint // where it was dialed; zero: it dialed
}

// dialHandshake runs the dialer's side: hello, then (with a key) challenge and
// proof, then welcome or a refusal.
func (me *identity) dialHandshake(rw io.ReadWriter, target id.Node, p purpose, idle time.Duration) (remoteNode, error) {
	remote := remoteNode{node: target, purpose: p}
	if me.cluster.IsZero() && p != purposeOperator {
		return remote, fmt.Errorf("%w: this node", ErrNotReady)
	}
	h := hello{
		cluster: me.cluster, from: me.node, target: target, incarnation: me.incarnation,
		purpose: p, keyed: len(me.key) > 0, idle: idle, nonce: me.nonce, instance: me.instance,
		address: me.address, floor: me.floor, candidate: me.candidate,
	}
	sent := appendRecord(nil, recordHello, h.append(nil))
	r, err := exchange(rw, sent)
	if err != nil {
		return remote, err
	}
	var challenge []byte
	if h.keyed && r.kind == recordChallenge {
		challenge = r.raw
		mac := me.proof(me.key, "dialer", sent, challenge)
		if r, err = exchange(rw, appendRecord(nil, recordProof, mac)); err != nil {
			return remote, err
		}
	}
	switch r.kind {
	case recordRefuse:
		return remote, me.refusedBy(r.body, target)
	case recordWelcome:
	default:
		return remote, fmt.Errorf("%w: handshake record of kind %d", ErrMalformed, r.kind)
	}
	w, err := parseWelcome(r.body)
	if err != nil {
		return remote, err
	}
	remote.incarnation, remote.instance = w.incarnation, w.instance
	switch {
	case h.keyed && (challenge == nil || !hmac.Equal(w.mac[:], me.proof(me.key, "listener", sent, challenge, w.appendProven(nil)))):
		return remote, fmt.Errorf("%w: node %s did not prove that it knows the key", ErrBadKey, w.node)
	case p == purposeOperator:
	case w.cluster != me.cluster:
		return remote, wrongCluster(me.cluster, w.cluster)
	case w.node != target:
		return remote, wrongNode(target, w.node)
	}
	if h.keyed {
		me.proven = me.key
	}
	return remote, nil
}

// exchange writes a record and reads the answer.
func exchange(rw io.ReadWriter, encoded []byte) (record, error) {
	if _, err := rw.Write(encoded); err != nil {
		return record{}, fmt.Errorf("write handshake: %w", err)
	}
	return readRecord(rw)
}

// refusalCode returns the code of an error's reason, or 0 if it is no refusal.
func refusalCode(err error) byte {
	for code, reason := range refusalReasons {
		if reason != nil && errors.Is(err, reason) {
			return byte(code)
		}
	}
	return 0
}

// refusedBy makes an error of the body of a refusal.
func (me *identity) refusedBy(body []byte, target id.Node) error {
	r, err := parseRefusal(body)
	if err != nil {
		return err
	}
	if r.code == 0 || int(r.code) >= len(refusalReasons) {
		return fmt.Errorf("%w: node %s refuses with the unknown code %d", ErrPeerDown, r.node, r.code)
	}
	switch reason := refusalReasons[r.code]; {
	case reason == ErrWrongCluster:
		return wrongCluster(me.cluster, r.cluster)
	case reason == ErrWrongNode, reason == ErrNotReady && r.node != target && !target.IsZero(): // which it says before it looks who is meant
		return wrongNode(target, r.node)
	case reason == ErrStaleIncarnation:
		return fmt.Errorf("%w: says node %s", &processError{node: me.node, duplicate: r.duplicate, claimed: me.incarnation, seen: r.seen}, r.node)
	case reason == ErrNewerVersion:
		return fmt.Errorf("%w: node %s reads none as new as %d.%d", reason, r.node, versionMajor, versionMinor)
	default:
		return fmt.Errorf("%w: says node %s", reason, r.node)
	}
}

// acceptHandshake runs the listener's side. admit is asked last, when the
// other side has proven who it is. What it returns names the other side as far
// as that is known, also with an error.
func (me *identity) acceptHandshake(rw io.ReadWriter, admit func(remoteNode) error) (remoteNode, error) {
	remote, err := me.examine(rw, admit)
	if errors.Is(err, ErrOlderVersion) {
		_, werr := io.WriteString(rw, tooNew)
		return remote, errors.Join(err, werr)
	}
	r := refusal{code: refusalCode(err), cluster: me.cluster, node: me.node}
	if r.code == 0 {
		return remote, err
	}
	if why, ok := errors.AsType[*processError](err); ok {
		r.seen, r.duplicate = why.seen, why.duplicate
	}
	if _, werr := rw.Write(appendRecord(nil, recordRefuse, r.append(nil))); werr != nil {
		return remote, fmt.Errorf("%w (and the refusal could not be sent: %w)", err, werr)
	}
	return remote, err
}

func (me *identity) examine(rw io.ReadWriter, admit func(remoteNode) error) (remote remoteNode, err error) {
	r, err := readRecord(rw)
	if err != nil {
		return remote, err
	}
	if r.kind != recordHello {
		return remote, fmt.Errorf("%w: handshake record of kind %d", ErrMalformed, r.kind)
	}
	h, err := parseHello(r.body)
	if err != nil {
		return remote, err
	}
	remote = remoteNode{node: h.from, incarnation: h.incarnation, instance: h.instance, purpose: h.purpose, idle: h.idle}
	remote.address, remote.floor, remote.candidate = h.address, h.floor, h.candidate
	switch {
	case me.cluster.IsZero():
		return remote, fmt.Errorf("%w: this node", ErrNotReady)
	case h.purpose == purposeOperator:
	case h.cluster != me.cluster:
		return remote, wrongCluster(me.cluster, h.cluster)
	case h.target != me.node:
		return remote, wrongNode(h.target, me.node)
	case h.from == me.node || h.from.IsZero():
		return remote, fmt.Errorf("%w: the other side calls itself %s, and this is %s", ErrWrongNode, h.from, me.node)
	}
	if excused := me.keyOptional && h.purpose != purposeOperator; h.keyed != (len(me.key) > 0) && !excused {
		return remote, fmt.Errorf("%w: only one of the two sides has one", ErrBadKey)
	}
	w := welcome{cluster: me.cluster, node: me.node, incarnation: me.incarnation, instance: me.instance}
	if h.keyed {
		challenge := appendRecord(nil, recordChallenge, me.nonce[:])
		answer, err := exchange(rw, challenge)
		if err != nil {
			return remote, err
		}
		key := me.provenKey(&answer, r.raw, challenge)
		if key == nil {
			return remote, fmt.Errorf("%w: node %s did not prove that it knows the key", ErrBadKey, h.from)
		}
		me.proven = key
		copy(w.mac[:], me.proof(key, "listener", r.raw, challenge, w.appendProven(nil)))
	}
	if err := admit(remote); err != nil {
		return remote, err
	}
	if _, err := rw.Write(appendRecord(nil, recordWelcome, w.append(nil))); err != nil {
		return remote, fmt.Errorf("write handshake: %w", err)
	}
	return remote, nil
}

// provenKey returns the key with which a dialer has answered a challenge; nil: none of ours.
func (me *identity) provenKey(answer *record, hello, challenge []byte) []byte {
	if answer.kind != recordProof {
		return nil
	}
	for _, key := range append([][]byte{me.key}, me.otherKeys...) {
		if hmac.Equal(answer.body, me.proof(key, "dialer", hello, challenge)) {
			return key
		}
	}
	return nil
}

// proof is the HMAC of everything said so far. The role keeps one side's proof
// from serving as the other's, the lengths keep the parts apart.
func (me *identity) proof(key []byte, role string, parts ...[]byte) []byte {
	mac := hmac.New(sha256.New, key)
	for _, part := range append([][]byte{[]byte("copycat transport 1 " + role), me.binding}, parts...) {
		mac.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(part))))
		mac.Write(part)
	}
	return mac.Sum(nil)
}

func wrongCluster(ours, theirs id.Cluster) error {
	return fmt.Errorf("%w: this node is in %s, the other in %s", ErrWrongCluster, ours, theirs)
}

func wrongNode(wanted, found id.Node) error {
	return fmt.Errorf("%w: node %s was wanted, node %s is there", ErrWrongNode, wanted, found)
}
