package gossip

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// A feed is a member list that a node publishes: first the whole list, and then its changes. There are three kinds:
//
//   - A node that dials out lists itself, on its control connections.
//   - A voting node lists all nodes, on the control connections that it has accepted.
//   - A voting node lists the nodes that dial out, in packets to the NonVoting members of memberlist. Those ask for the
//     whole list when they have missed a packet. So they need no further connection.
//
// A control connection also carries the changes of the directory. All of this runs on the loop's goroutine.

// publishesPerTick bounds how often the feeds advance. Each update is encoded once for all receivers.
const publishesPerTick = 4

type feed struct {
	sequence  uint64
	listed    map[id.Node]listEntry // the live nodes, as of sequence
	changedAt time.Time
}

// feeds is what a node publishes.
type feeds struct {
	control, packets feed
	versions         map[id.Node]version // of the directory, as the control connections have heard them
	publishedAt      time.Time
	remindedAt       time.Time // when the members were last told the sequence of packets
	owesGreeting     bool      // a control connection waits for the whole list
	// unchanged is tracker.changed as of publishedAt.
	unchanged <-chan struct{}
}

// advance makes the live ones among all the feed's list, and returns what has changed. It takes all over.
func (f *feed) advance(all map[id.Node]listEntry, now time.Time) (changes []listEntry) {
	for node, before := range f.listed {
		if _, known := all[node]; !known {
			before.alive = false
			all[node] = before
		}
	}
	for node, e := range all {
		if before, wasListed := f.listed[node]; (e.alive || wasListed) && e != before {
			changes = append(changes, e)
		}
	}
	maps.DeleteFunc(all, func(_ id.Node, e listEntry) bool { return !e.alive })
	if f.listed = all; len(changes) > 0 {
		f.sequence, f.changedAt = f.sequence+1, now
	}
	return changes
}

// encodeChanges encodes the result of the latest advance. Without changes, the message only tells the sequence.
func (t *tracker) encodeChanges(f *feed, changes []listEntry) []byte {
	u := membersUpdate{sender: t.sender(), incarnation: t.incarnation(), from: f.sequence, to: f.sequence, entries: changes}
	if len(changes) > 0 {
		u.from--
	}
	return encodeMembers(u)
}

func (t *tracker) encodeWhole(f *feed) []byte {
	return encodeMembers(membersUpdate{
		sender: t.sender(), incarnation: t.incarnation(), to: f.sequence, whole: true, entries: slices.Collect(maps.Values(f.listed)),
	})
}

// hasFeeds is false in a cluster in which no node dials out.
func (t *tracker) hasFeeds() bool {
	publishes := t.dialsOut() || !t.config.NonVoting
	return publishes && (len(t.sources) > 0 || len(t.feeds.packets.listed) > 0)
}

// whenOutdated returns the timer for the next publish if one is due, and otherwise what tells of a change.
func (t *tracker) whenOutdated() (due <-chan time.Time, changed <-chan struct{}) {
	if !t.hasFeeds() {
		return nil, nil
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.feeds.unchanged == t.changed && !t.feeds.owesGreeting {
		return nil, t.changed
	}
	return time.After(time.Until(t.feeds.publishedAt.Add(t.timing.tick / publishesPerTick))), nil
}

// publish advances the feeds.
func (t *tracker) publish(now time.Time) {
	all, vector := t.observe()
	t.feeds.publishedAt, t.feeds.owesGreeting = now, false
	dialingOut := maps.Clone(all)
	maps.DeleteFunc(dialingOut, func(_ id.Node, e listEntry) bool { return !e.identity.dialsOut })
	if changes := t.feeds.packets.advance(dialingOut, now); len(changes) > 0 {
		t.tellMembers(changes, now)
	}
	var news, greeting [][]byte
	if changes := t.feeds.control.advance(all, now); len(changes) > 0 {
		news = append(news, t.encodeChanges(&t.feeds.control, changes))
	}
	news = append(news, t.directoryChanges(vector)...)
	for _, s := range t.sources {
		var messages [][]byte
		switch s.stage {
		case greeted:
			messages = news
		case awaitingGreeting:
			if greeting == nil {
				greeting = [][]byte{t.encodeWhole(&t.feeds.control), t.encodeVector(vector)}
			}
			messages, s.stage = greeting, greeted
		}
		for _, b := range messages {
			s.conn.Send(b)
		}
	}
}

// observe returns the nodes that this node lists, the dead ones included, and the versions of their replicas.
func (t *tracker) observe() (map[id.Node]listEntry, []version) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	t.feeds.unchanged = t.changed
	self := listEntry{nodeEvent{node: t.config.Node, identity: t.says.Load().identity, address: t.address()}, t.lastWord}
	self.alive = self.farewell == noFarewell
	all := map[id.Node]listEntry{self.node: self}
	if t.dialsOut() {
		return all, []version{t.directory.own.version()}
	}
	for node, m := range t.members {
		e := listEntry{nodeEvent: nodeEvent{node: node, alive: m.alive, identity: m.identity, address: m.address}}
		switch {
		case m.identity.stopped:
			e.farewell = hasStopped
		case t.hasDeparted(node, m.identity.incarnation):
			e.farewell = hasLeft
		}
		all[node] = e
	}
	return all, t.directory.vector()
}

// directoryChanges returns the messages that lead from the versions that were published last to vector.
func (t *tracker) directoryChanges(vector []version) (messages [][]byte) {
	var since, reached []version
	versions := make(map[id.Node]version, len(vector))
	for _, v := range vector {
		before := t.feeds.versions[v.node]
		if versions[v.node], before.node = v, v.node; v != before {
			since, reached = append(since, before), append(reached, v)
		}
	}
	t.feeds.versions = versions
	t.mu.RLock()
	updates, more := t.directory.pages(since, maxPageBytes, maxPageBytes)
	t.mu.RUnlock()
	if len(updates) > 0 {
		messages = append(messages, encodePage(page{sender: t.sender(), updates: updates}))
	}
	if more { // the receivers ask for the rest
		messages = append(messages, t.encodeVector(reached))
	}
	return messages
}

func (t *tracker) encodeVector(vector []version) []byte {
	vector = slices.DeleteFunc(slices.Clone(vector), func(v version) bool { return v.sequence == 0 })
	return encodeHello(hello{sender: t.sender(), incarnation: t.incarnation(), vector: vector})
}

// remindOfFeed repeats the sequence of the packets while it matters, because the last packet may have been lost.
func (t *tracker) remindOfFeed(now time.Time) {
	f := &t.feeds.packets
	matters := len(f.listed) > 0 || now.Sub(f.changedAt) < t.timing.remindFor
	if matters && now.Sub(t.feeds.remindedAt) >= t.timing.retry {
		t.tellMembers(nil, now)
	}
}

// tellMembers sends a packet to each NonVoting member of memberlist. If the changes do not fit, the members ask.
func (t *tracker) tellMembers(changes []listEntry, now time.Time) {
	t.feeds.remindedAt = now
	packet := t.encodeChanges(&t.feeds.packets, changes)
	if len(packet) > maxDeltaBytes {
		packet = t.encodeChanges(&t.feeds.packets, nil)
	}
	for node, m := range t.liveMembers() {
		if !m.identity.nonVoting {
			continue
		}
		if err := t.list.Load().SendBestEffort(m.target(node), packet); err != nil {
			t.log.Debug("telling of nodes that dial out", "peer", node, "error", err)
		}
	}
}
