package gossip

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// A source is this node's copy of a feed (feed.go), or the voting nodes that a scout has seen. Sources take the place
// of memberlist's events for the nodes that memberlist does not know: such a node is alive while a source lists it, and
// it has not said farewell. All of this runs on the loop's goroutine.

// maxLinger bounds how long a source counts after its connection has closed, which proves no death. It outlasts the
// longest pause between two dials.
const maxLinger = 5 * time.Second

// sourceKey is zero for the scouts.
type sourceKey struct {
	node id.Node
	conn ControlConn // nil: the feed comes in packets
}

// sourceStage says what this node sends to a source.
type sourceStage uint8

const (
	receiveOnly      sourceStage = iota // it has no open connection
	awaitingList                        // this node votes, and greets a node only when its list can include that node
	awaitingGreeting                    // the next publish sends the whole list
	greeted                             // each publish sends the changes
)

type source struct {
	sourceKey
	stage   sourceStage
	listed  map[id.Node]nodeEvent
	expires time.Time // zero: not before its connection closes, or its node dies

	incarnation, sequence uint64 // of a feed in packets
	askedAt               time.Time
}

func (t *tracker) ensureSource(key sourceKey) *source {
	if t.sources[key] == nil {
		t.sources[key] = &source{sourceKey: key}
	}
	return t.sources[key]
}

func (t *tracker) onConnected(conn ControlConn) {
	s := t.ensureSource(sourceKey{conn.Peer(), conn})
	if s.stage = awaitingList; t.dialsOut() {
		s.stage, t.feeds.owesGreeting = awaitingGreeting, true
	}
}

func (t *tracker) linger(key sourceKey) {
	s := t.ensureSource(key)
	s.stage, s.expires = receiveOnly, time.Now().Add(min(t.timing.contact, maxLinger))
}

// takeFromControl takes in one message of a control connection.
func (t *tracker) takeFromControl(conn ControlConn, b []byte) error {
	kind, body, err := open(b)
	if err != nil || kind != kindMembers {
		return t.takeMessage(b)
	}
	u, err := decodeMembers(body)
	if err != nil {
		return err
	}
	s := t.ensureSource(sourceKey{conn.Peer(), conn})
	if !t.dialsOut() { // a node speaks only for itself, and cannot become a voter this way
		u.entries = slices.DeleteFunc(u.entries, func(e listEntry) bool { return e.node != s.node || !e.identity.dialsOut })
	}
	t.takeEntries(s, u.entries, u.whole)
	if u.whole && t.dialsOut() {
		t.mu.Lock()
		t.directory.askAgain()
		t.mu.Unlock()
	}
	if s.stage == awaitingList {
		s.stage, t.feeds.owesGreeting = awaitingGreeting, true
	}
	return nil
}

// takeFromMember takes in an update of the feed that a voting node sends to the NonVoting members of memberlist.
func (t *tracker) takeFromMember(u membersUpdate) {
	m, _ := t.member(u.node)
	isCurrent := m.alive && m.identity.incarnation == u.incarnation
	takesFeed := t.config.NonVoting && !t.dialsOut()
	if !isCurrent || !takesFeed {
		return
	}
	s := t.ensureSource(sourceKey{node: u.node})
	if s.incarnation != u.incarnation {
		t.takeEntries(s, nil, true)
		s.incarnation, s.sequence, s.askedAt = u.incarnation, 0, time.Time{}
	}
	switch {
	case u.to <= s.sequence:
	case u.whole || u.from == s.sequence:
		s.sequence = u.to
		t.takeEntries(s, slices.DeleteFunc(u.entries, func(e listEntry) bool { return !e.identity.dialsOut }), u.whole)
	case time.Since(s.askedAt) >= t.timing.retry/2: // so each reminder may repeat the request
		s.askedAt = time.Now()
		t.sending.Go(func() { t.sendTo(job{to: m.target(u.node)}, encodeWantMembers(t.sender())) })
	}
}

// takeEntries updates a source, and the members that follow from it.
func (t *tracker) takeEntries(s *source, entries []listEntry, whole bool) {
	var dropped map[id.Node]nodeEvent
	if whole || s.listed == nil {
		dropped, s.listed = s.listed, make(map[id.Node]nodeEvent, len(entries))
	}
	for _, e := range entries {
		delete(dropped, e.node)
		switch {
		case e.identity.cluster != t.cluster():
		case e.node == t.config.Node:
			t.takeOwnEntry(e)
		case e.alive:
			s.listed[e.node] = e.nodeEvent
			t.merge(e.nodeEvent)
		default:
			delete(s.listed, e.node)
			if e.farewell != noFarewell && !t.hasDeparted(e.node, e.identity.incarnation) {
				t.noteDeparture(e.node, e.identity.incarnation, e.farewell)
			}
			t.merge(e.nodeEvent)
		}
	}
	for _, e := range dropped {
		e.alive = false
		t.merge(e)
	}
	t.membersChanged()
}

// merge takes in the latest word about a node, unless a source has a better one. A node's own word is the best.
func (t *tracker) merge(best nodeEvent) {
	for _, s := range t.sources {
		e, listed := s.listed[best.node]
		isFirstHand := s.node == e.node && s.stage != receiveOnly
		isNewer := !best.alive || e.identity.follows(best.identity)
		winsTie := isFirstHand && !best.identity.follows(e.identity)
		if listed && (isNewer || winsTie) {
			best = e
		}
	}
	m, _ := t.member(best.node)
	isUnchanged := m.alive == best.alive && m.identity == best.identity && m.address == best.address
	if isUnchanged && m.list == t.followed {
		return // each voting node tells the same
	}
	if isAlias(best.address) {
		t.routes.add(route{host: best.identity.host}, best.address.Port())
	}
	if best.address.IsValid() {
		t.routes.list(best.address, best.identity)
	}
	best.list = t.followed
	t.takeEvent(best)
}

// expireSources drops the sources that count no longer.
func (t *tracker) expireSources(now time.Time) {
	for key, s := range t.sources {
		hasEnded := !s.expires.IsZero() && !now.Before(s.expires)
		if isInPackets := s.conn == nil && s.expires.IsZero(); isInPackets {
			m, _ := t.member(s.node)
			hasEnded = !m.alive || m.identity.incarnation != s.incarnation || t.dialsOut()
		}
		if hasEnded {
			delete(t.sources, key)
			t.takeEntries(s, nil, true)
		}
	}
}

// controlTo returns an open control connection for a request or an answer to a node, or nil. A node that dials out asks
// any voting node in the place of another node, because each has all lists.
func (t *tracker) controlTo(node id.Node) (conn ControlConn) {
	for s := range maps.Values(t.sources) {
		switch {
		case s.stage == receiveOnly:
		case s.node == node:
			return s.conn
		case t.dialsOut():
			conn = s.conn
		}
	}
	return conn
}
