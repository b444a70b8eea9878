package copycatbolt

// Cursor iterates over the keys of a bucket in order. A method that moves it returns a key and its value, or a nil key if
// there is none. The value of a nested bucket is nil.
//
// Its position is a key, so you may write to the bucket at any time: Next and Prev go to the nearest key that exists then.
// If they find none, the cursor stays where it is.
type Cursor struct {
	bucket *Bucket
	walker walker
	place  place
	key    []byte
	noted  int // the index of the bucket's span that has the key, if its reads are recorded
}

// place says how a cursor's position relates to its key.
type place int

const (
	unplaced  place = iota
	atKey           // which may have been deleted since
	beforeKey       // a search has found nothing from there on
)

// smallestKey sorts before all other keys, because bbolt has no empty one.
var smallestKey = []byte{0}

// Bucket returns the cursor's bucket.
func (c *Cursor) Bucket() *Bucket { return c.bucket }

// First moves to the first key.
func (c *Cursor) First() (key, value []byte) { return c.lend(c.first()) }

// Last moves to the last key.
func (c *Cursor) Last() (key, value []byte) { return c.lend(c.seek(start{direction: backward})) }

// Seek moves to a key, or to the next greater one. If there is none, Prev then returns the last key.
func (c *Cursor) Seek(seek []byte) (key, value []byte) {
	if len(seek) == 0 {
		return c.First()
	}
	return c.lend(c.seek(start{key: c.bucket.tx.arena.clone(seek), inclusive: true}))
}

// Next moves to the next key.
func (c *Cursor) Next() (key, value []byte) { return c.move(forward) }

// Prev moves to the previous key.
func (c *Cursor) Prev() (key, value []byte) { return c.move(backward) }

// Delete removes the key at the cursor, which stays there. It fails with ErrIncompatibleValue for a nested bucket.
func (c *Cursor) Delete() error {
	if c.place != atKey {
		return c.bucket.checkWritable()
	}
	return c.bucket.Delete(c.key)
}

func (c *Cursor) first() entry { return c.seek(start{key: smallestKey, inclusive: true}) }

func (c *Cursor) seek(from start) entry {
	if !c.bucket.isReadable() {
		return entry{}
	}
	if c.place, c.key = beforeKey, from.key; from.key == nil {
		c.key = smallestKey
	}
	return c.arrive(from, c.walker.seek(from))
}

// move is step for the caller. A read-only scan has nothing to merge, note or copy, so it goes straight to bbolt.
func (c *Cursor) move(d direction) (key, value []byte) {
	w, tx := &c.walker, c.bucket.tx
	if tx.overlay == nil || !w.canAdvance(d) {
		return c.lend(c.step(d))
	}
	if tx.Writable() || w.node.path == topLevel {
		return c.advance(d)
	}
	tx.overlay.inFile++
	w.move()
	tx.overlay.inFile--
	if w.isStored = w.ahead.exists(); w.isStored {
		c.key = w.ahead.key
	}
	return w.ahead.key, w.ahead.value
}

// advance is move without a search, which would cost several times as much as bbolt's step.
func (c *Cursor) advance(d direction) (key, value []byte) {
	b := c.bucket
	if b.node.isDeleted() {
		return nil, nil
	}
	found := c.walker.advance()
	if found.key == nil {
		return c.lend(c.arrive(start{direction: d, key: c.key}, entry{}))
	}
	key, value = b.tx.lend(found.key), b.tx.lend(found.value)
	if c.key = found.key; b.isRecorded() {
		b.spans[c.noted].extend(d, found.key)
	}
	return key, value
}

func (c *Cursor) step(d direction) entry {
	if c.place == unplaced || !c.bucket.isReadable() {
		return entry{}
	}
	from := start{direction: d, key: c.key, inclusive: c.place == beforeKey && d == forward}
	return c.arrive(from, c.walker.step(from))
}

// arrive moves to the result of a search, if there is one.
func (c *Cursor) arrive(from start, found entry) entry {
	if c.bucket.isRecorded() {
		c.bucket.noteSpan(searched(from, found))
		c.noted = len(c.bucket.spans) - 1
	}
	if found.exists() {
		c.place, c.key = atKey, found.key
	}
	return found
}

// searched returns the keys on which the result of a search depends.
func searched(from start, found entry) span {
	if from.direction == forward {
		return span{first: from.key, last: found.key, isOpen: !found.exists()}
	}
	s := span{first: found.key, last: from.key, isOpen: from.key == nil}
	if !found.exists() {
		s.first = smallestKey
	}
	return s
}

func (c *Cursor) lend(e entry) (key, value []byte) {
	return c.bucket.tx.lend(e.key), c.bucket.tx.lend(e.value)
}
