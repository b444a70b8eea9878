package divergence

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"
)

// Rounds is how many rounds stay open. A copy that lags further behind is not compared.
const Rounds = 4

// Sum is a digest reduced to a fixed size.
type Sum [16]byte

// SumOf hashes a state machine's digest.
func SumOf(digest []byte) Sum {
	hash := sha256.Sum256(digest)
	return Sum(hash[:len(Sum{})])
}

// Vote is one copy's digest as of the snapshot request at Index.
type Vote struct {
	Session    uint64
	Index      uint64
	Sum        Sum
	Discounted bool
	Commits    uint64 // at Index. A tally does not keep it, and a vote without it binds no replay: see Ledger
}

// IsVoid reports whether v is no vote, but voids the rounds up to its index.
func (v Vote) IsVoid() bool { return v.Session == 0 }

// Suspect describes a copy that disagrees with others.
type Suspect struct {
	Index    uint64 // of the newest round in which it did
	Outvoted bool   // false: tied
}

// Tally holds the open rounds and their verdicts. A nil *Tally is empty, and only Add needs a real one.
type Tally struct {
	rounds   []*round           // oldest first
	suspects map[uint64]Suspect // by session
}

type round struct {
	index   uint64
	votes   map[uint64]Vote // by session
	shared  map[uint64]Vote // further votes, which other tallies have too: see Fork
	support map[Sum]int     // votes that are not discounted
}

func (r *round) vote(session uint64) (Vote, bool) {
	v, ok := r.votes[session]
	if !ok {
		v, ok = r.shared[session]
	}
	return v, ok
}

// all yields the votes by session, in no particular order.
func (r *round) all(yield func(uint64, Vote) bool) {
	for _, votes := range [...]map[uint64]Vote{r.shared, r.votes} {
		for session, v := range votes {
			if !yield(session, v) {
				return
			}
		}
	}
}

// OwnVotes counts the votes that the tally does not share.
func (t *Tally) OwnVotes() (n int) {
	if t != nil {
		for _, r := range t.rounds {
			n += len(r.votes)
		}
	}
	return n
}

// Flatten returns an equal tally that can be forked, and must not be changed.
func (t *Tally) Flatten() *Tally {
	flat := t.Fork()
	if flat == nil {
		return nil
	}
	for i, r := range t.rounds {
		if len(r.votes) > 0 {
			flat.rounds[i].shared = maps.Collect(r.all)
		}
	}
	return flat
}

// Fork returns a copy of a flattened tally, which shares its votes.
func (t *Tally) Fork() *Tally {
	if t == nil {
		return nil
	}
	fork := &Tally{suspects: maps.Clone(t.suspects)}
	for _, r := range t.rounds {
		fork.rounds = append(fork.rounds, &round{index: r.index, shared: r.shared, support: maps.Clone(r.support)})
	}
	return fork
}

// winner returns the sum that has more support than any other.
func (r *round) winner() (best Sum, ok bool) {
	most := 0
	for sum, n := range r.support {
		if n > most {
			best, most, ok = sum, n, true
		} else if n == most {
			ok = false
		}
	}
	return best, ok
}

// round returns an empty one if there is no vote for index.
func (t *Tally) round(index uint64) *round {
	if t != nil {
		for _, r := range t.rounds {
			if r.index == index {
				return r
			}
		}
	}
	return &round{index: index}
}

// HasVoted reports whether a session has a vote in an open round.
func (t *Tally) HasVoted(session, index uint64) bool {
	_, ok := t.round(index).vote(session)
	return ok
}

// Accepts reports whether a live session's vote would count. The session must be older than the request,
// so that a copy cannot vote again under its next session.
func (t *Tally) Accepts(session, index uint64) bool {
	return session != 0 && session < index && !t.IsClosed(index) && !t.HasVoted(session, index)
}

// IsClosed reports whether newer rounds have displaced the one at an index.
func (t *Tally) IsClosed(index uint64) bool {
	return t != nil && len(t.rounds) == Rounds && index < t.rounds[0].index
}

// Add counts a vote, if it is accepted. live says which sessions have not ended.
func (t *Tally) Add(v Vote, live func(session uint64) bool) bool {
	if !live(v.Session) || !t.Accepts(v.Session, v.Index) {
		return false
	}
	v.Discounted, v.Commits = v.Discounted || t.IsOutvoted(v.Session), 0
	r := t.insert(v)
	if len(r.support) == 1 && len(t.suspects) == 0 && !v.Discounted {
		return true // all agree
	}
	maps.DeleteFunc(t.suspects, func(session uint64, _ Suspect) bool { return !live(session) })
	t.judge(r, live)
	return true
}

func (t *Tally) insert(v Vote) *round {
	r := t.round(v.Index)
	if r.votes == nil {
		r.votes = make(map[uint64]Vote)
	}
	if r.support == nil {
		r.support = make(map[Sum]int)
		t.rounds = append(t.rounds, r)
		slices.SortFunc(t.rounds, func(a, b *round) int { return cmp.Compare(a.index, b.index) })
		t.rounds = slices.Delete(t.rounds, 0, max(len(t.rounds)-Rounds, 0))
	}
	if r.votes[v.Session] = v; !v.Discounted {
		r.support[v.Sum]++
	}
	return r
}

// judge updates the standing of a round's voters, unless a newer round has accused them.
func (t *Tally) judge(r *round, live func(session uint64) bool) {
	if t.suspects == nil {
		t.suspects = make(map[uint64]Suspect)
	}
	winner, decided := r.winner()
	conclusive := len(r.votes)+len(r.shared) > 1 || len(t.suspects) == 1 // a lone vote settles no tie while the rival remains
	for session, v := range r.all {
		switch {
		case !live(session) || t.suspects[session].Index > r.index:
		case !decided || v.Sum != winner:
			t.suspects[session] = Suspect{Index: r.index, Outvoted: decided || v.Discounted}
		case conclusive:
			delete(t.suspects, session)
		}
	}
}

// Suspects returns the copies that disagree, by session. Some sessions may have ended. The caller must not change it.
func (t *Tally) Suspects() map[uint64]Suspect {
	if t == nil {
		return nil
	}
	return t.suspects
}

// IsOutvoted reports whether a session's copy is taken to be wrong.
func (t *Tally) IsOutvoted(session uint64) bool { return t.Suspects()[session].Outvoted }

// IsTied reports whether a session's copy differs from another one, and neither is known to be wrong.
func (t *Tally) IsTied(session uint64) bool {
	suspect, ok := t.Suspects()[session]
	return ok && !suspect.Outvoted
}

// Witnesses looks at the votes of live copies that are not suspects. It reports whether the round of v has
// any, and whether one of them agrees with v.
func (t *Tally) Witnesses(v Vote, live func(session uint64) bool) (found, agreeing bool) {
	for session, other := range t.round(v.Index).all {
		if _, suspect := t.suspects[session]; !suspect && !other.Discounted && live(session) {
			found, agreeing = true, agreeing || other.Sum == v.Sum
		}
	}
	return found, agreeing
}

// Agrees reports whether a session has voted in an open round and is no suspect.
func (t *Tally) Agrees(session uint64) bool {
	_, suspect := t.Suspects()[session]
	return t != nil && !suspect && slices.ContainsFunc(t.rounds, func(r *round) bool { return t.HasVoted(session, r.index) })
}

// Rejects reports whether the votes so far speak against the snapshot that a session produced at index.
func (t *Tally) Rejects(session, index uint64) bool {
	if t == nil {
		return false
	}
	r := t.round(index)
	v, voted := r.vote(session)
	winner, decided := r.winner()
	return voted && (!decided || v.Sum != winner)
}

// IsFinal reports whether so many more votes could not change a round's result.
func (t *Tally) IsFinal(index uint64, outstanding int) bool {
	first, second := 0, 0
	for _, n := range t.round(index).support {
		first, second = max(first, n), max(second, min(first, n))
	}
	return outstanding == 0 || first > second+outstanding
}
