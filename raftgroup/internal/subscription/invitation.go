package subscription

import (
	"errors"
	"strings"
	"sync"
	"time"
)

const (
	// invitationLease is how long an invitation stays open after its last renewal.
	invitationLease = 2 * time.Second
	// maxRefusalRunes bounds the text of a refusal, which may quote the program's error.
	maxRefusalRunes = 400
)

var errBroken = errors.New("its state machine has failed")

// InvitationStage says how far an Invitation has come.
type InvitationStage uint8

// The stages. An invitation never returns to an earlier one.
const (
	InvitationOpen     InvitationStage = iota
	InvitationAccepted                 // the subscriber has begun to produce the snapshot
	InvitationRefused
	InvitationLapsed // it was not served, and another one may be
)

// InvitationStatus is the state of an Invitation.
type InvitationStatus struct {
	Stage   InvitationStage
	Index   uint64 // of the snapshot, once the invitation is accepted
	Refusal string
}

// Invitation lets a subscriber produce one snapshot, at a log entry that invites its session.
//
// The entry alone asks for nothing. It is served only while the invitation is open, and that needs a caller who keeps
// renewing it. So a subscriber that stalls and continues after the caller has given up produces no snapshot.
type Invitation struct {
	after   uint64 // the entry must follow this index
	isClaim bool   // it comes from InviteClaim

	mu     sync.Mutex
	until  time.Time
	status InvitationStatus
}

// Invite replaces the subscription's invitation by one for an entry after an index.
func (p Port) Invite(after uint64, now time.Time) *Invitation {
	return p.open(&Invitation{after: after}, now)
}

func (p Port) open(inv *Invitation, now time.Time) *Invitation {
	inv.until = now.Add(invitationLease)
	p.s.delivery.invitation.Store(inv)
	return inv
}

// Status returns the state at a time.
func (inv *Invitation) Status(now time.Time) InvitationStatus {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.expireLocked(now)
	return inv.status
}

// Renew keeps the invitation open for longer, unless it has lapsed.
func (inv *Invitation) Renew(now time.Time) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	inv.expireLocked(now)
	inv.until = now.Add(invitationLease)
}

func (inv *Invitation) expireLocked(now time.Time) {
	if inv.status.Stage == InvitationOpen && now.After(inv.until) {
		inv.status.Stage = InvitationLapsed
	}
}

// Refuse records why the invitation leads to no snapshot. The first reason stays.
func (inv *Invitation) Refuse(cause error) {
	line, _, _ := strings.Cut(cause.Error(), "\n") // a stack may follow
	runes := []rune(line)
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if inv.status.Stage < InvitationRefused {
		inv.status.Stage, inv.status.Refusal = InvitationRefused, string(runes[:min(len(runes), maxRefusalRunes)])
	}
}

// isOpenAt reports whether the entry at an index may be served. inv may be nil.
func (inv *Invitation) isOpenAt(index uint64, now time.Time) bool {
	return inv != nil && index > inv.after && inv.Status(now).Stage == InvitationOpen
}

// accept reports whether the subscriber is to produce the snapshot at an index now.
func (inv *Invitation) accept(index uint64, now time.Time) bool {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if inv.expireLocked(now); inv.status.Stage != InvitationOpen {
		return false
	}
	inv.status = InvitationStatus{Stage: InvitationAccepted, Index: index}
	return true
}

// lapse ends an open invitation that came at a bad moment.
func (inv *Invitation) lapse() {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if inv.status.Stage == InvitationOpen {
		inv.status.Stage = InvitationLapsed
	}
}

// acceptInvitation is the state machine's decision on an invitation.
func (m *machine) acceptInvitation(r *rendezvous) bool {
	switch dropped := m.obstacles.incomplete.Load(); {
	case m.broken != nil:
		r.invitation.Refuse(errBroken)
	case m.writing.Load(), r.invitation.isClaim && !m.evidence.claim.isDue():
		r.invitation.lapse()
	case dropped != nil:
		r.invitation.Refuse(errors.New("its copy is incomplete: " + (*dropped).Error()))
	default:
		return r.invitation.accept(r.state.Index, m.env.Clock.Now())
	}
	return false
}

// IsProducing reports whether the subscriber is computing a digest, or is capturing or writing any snapshot.
func (p Port) IsProducing() bool {
	return p.s.obstacles.capturing.Load() || p.IsWriting()
}

// IsCapturing reports whether the subscriber is computing a digest, or is capturing a snapshot.
func (p Port) IsCapturing() bool { return p.s.obstacles.capturing.Load() }

// IsWriting reports whether a state machine's snapshot is being written.
func (p Port) IsWriting() bool { return p.s.machine != nil && p.s.machine.writing.Load() }

// Progress returns a number that changes whenever the subscriber takes a change.
func (p Port) Progress() uint64 {
	if m := p.s.machine; m != nil {
		return p.Delivered() + m.progress.applied.Load()
	}
	return uint64(p.s.Receipt().Received)
}
