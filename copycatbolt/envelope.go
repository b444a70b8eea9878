package copycatbolt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
)

// A change in the log is either the bytes of the program's codec, or an envelope:
//
//	envelope    envelopeMark, the session as 8 big-endian bytes, envelopeFormat, a kind, and its body
//	kindChange  the program's version, and the codec's bytes up to the end
//	kindClaim   a claim
//	kindUpdate  a claim, the readSum, and writes up to the end
//	claim       ID, turn in milliseconds, exclusive, requeues, and a counted list of: bucket path, counted list of spans
//	span        first key, and spanOfOneKey, spanOpen, or spanClosed and the last key
//	write       operation, whether the bucket differs from the previous write's, that bucket path, key, value, number
//
// A number or a flag is a uvarint, and bytes follow their length.
//
// The codec may produce any bytes, so no prefix alone can mark an envelope. A change is one only if it also names the
// session that has proposed it, which the log records beside the bytes. The program's own bytes go into an envelope if
// they begin with the mark. Release 0.15 does not do that, but it never learns its session either.
const (
	envelopeMark   = "\xc0ccb\x8e\x1f\x5d\xa7\x39\xe2\x64\xfb\x07\x9c\xd1\x4a"
	envelopeFormat = 1

	// envelopeLevel is the feature level that keeps out release 0.15, which would hand an envelope to its Apply function.
	envelopeLevel = 7
)

const (
	kindChange byte = iota + 1
	kindClaim
	kindUpdate
)

const (
	spanOfOneKey = iota
	spanOpen
	spanClosed
)

// envelope is an encoded one whose session is yet to be set.
type envelope []byte

func newEnvelope(kind byte, capacity int) envelope {
	e := append(make([]byte, 0, capacity+64), envelopeMark...)
	return append(binary.BigEndian.AppendUint64(e, 0), envelopeFormat, kind)
}

func (e envelope) setSession(session copycat.SessionID) {
	binary.BigEndian.PutUint64(e[len(envelopeMark):], uint64(session))
}

func hasEnvelopeMark(data []byte) bool { return bytes.HasPrefix(data, []byte(envelopeMark)) }

// openEnvelope returns what follows the session.
func openEnvelope(data []byte, session copycat.SessionID) (content *decoder, isEnvelope bool) {
	const head = len(envelopeMark) + 8
	if len(data) < head || !hasEnvelopeMark(data) || binary.BigEndian.Uint64(data[len(envelopeMark):]) != uint64(session) {
		return nil, false
	}
	return &decoder{rest: data[head:]}, true
}

func encodeChange(version uint64, data []byte) envelope {
	return append(binary.AppendUvarint(newEnvelope(kindChange, len(data)), version), data...)
}

func encodeClaim(c claim) envelope { return c.appendTo(newEnvelope(kindClaim, 0)) }

func encodeUpdate(c claim, sum readSum, writes []bucketWrite) envelope {
	size := 64
	for _, w := range writes {
		size += 8 + len(w.key) + len(w.value)
	}
	e, bucket := append(c.appendTo(newEnvelope(kindUpdate, size)), sum[:]...), topLevel
	for _, w := range writes {
		if e = appendFlag(append(e, byte(w.operation)), w.bucket != bucket); w.bucket != bucket {
			e, bucket = appendBytes(e, w.bucket), w.bucket
		}
		e = binary.AppendUvarint(appendBytes(appendBytes(e, w.key), w.value), w.number)
	}
	return e
}

func (c claim) appendTo(e []byte) []byte {
	e = binary.AppendUvarint(binary.AppendUvarint(e, uint64(c.id)), uint64(c.turn.Milliseconds()))
	e = binary.AppendUvarint(appendFlag(appendFlag(e, c.exclusive), c.requeues), uint64(len(c.reads)))
	for _, reads := range c.reads {
		e = binary.AppendUvarint(appendBytes(e, reads.bucket), uint64(len(reads.spans)))
		for _, s := range reads.spans {
			switch e = appendBytes(e, s.first); {
			case s.isOpen:
				e = append(e, spanOpen)
			case bytes.Equal(s.first, s.last):
				e = append(e, spanOfOneKey)
			default:
				e = appendBytes(append(e, spanClosed), s.last)
			}
		}
	}
	return e
}

func appendBytes[B ~string | ~[]byte](to []byte, data B) []byte {
	return append(binary.AppendUvarint(to, uint64(len(data))), data...)
}

func appendFlag(to []byte, flag bool) []byte {
	if flag {
		return append(to, 1)
	}
	return append(to, 0)
}

var errMalformedEnvelope = errors.New("the change is malformed")

// decoder reads an envelope. It keeps its first error, and then returns zeros. The results refer to its bytes.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail(err error) {
	if d.rest = nil; d.err == nil {
		d.err = fmt.Errorf("%w: %w", ErrUnknownChange, err)
	}
}

func (d *decoder) number() uint64 {
	n, length := binary.Uvarint(d.rest)
	if length <= 0 {
		d.fail(errMalformedEnvelope)
		return 0
	}
	d.rest = d.rest[length:]
	return n
}

func (d *decoder) take(length uint64) []byte {
	if length > uint64(len(d.rest)) {
		d.fail(errMalformedEnvelope)
		return nil
	}
	taken := d.rest[:length:length]
	d.rest = d.rest[length:]
	return taken
}

func (d *decoder) bytes() []byte { return d.take(d.number()) }

func (d *decoder) kind() byte {
	format, kind := d.number(), d.number()
	if format != envelopeFormat || kind == 0 || kind > uint64(kindUpdate) {
		d.fail(fmt.Errorf("%w: a newer version of copycatbolt has written the change", ErrFormat))
		return 0
	}
	return byte(kind)
}

func (d *decoder) claim() (c claim) {
	c.id = claimID(d.number())
	c.turn = time.Duration(min(d.number(), uint64(maxTurn.Milliseconds()))) * time.Millisecond
	c.exclusive, c.requeues = d.number() != 0, d.number() != 0
	c.reads = make(readSet, d.count())
	for i := range c.reads {
		reads := bucketReads{bucket: bucketPath(d.bytes())}
		reads.spans = make([]span, d.count())
		for j := range reads.spans {
			reads.spans[j] = d.span()
		}
		c.reads[i] = reads
	}
	return c
}

// count reads the length of a list. Each item takes at least one byte, which bounds what a malformed envelope can allocate.
func (d *decoder) count() uint64 {
	n := d.number()
	if n > uint64(len(d.rest)) {
		d.fail(errMalformedEnvelope)
		return 0
	}
	return n
}

func (d *decoder) span() span {
	s := spanOf(d.bytes())
	switch d.number() {
	case spanOfOneKey:
	case spanOpen:
		s.isOpen = true
	case spanClosed:
		s.last = d.bytes()
	default:
		d.fail(errMalformedEnvelope)
	}
	return s
}

func (d *decoder) sum() (sum readSum) {
	copy(sum[:], d.take(uint64(len(sum))))
	return sum
}

func (d *decoder) writes() (writes []bucketWrite) {
	for bucket := topLevel; len(d.rest) > 0; {
		op := d.number()
		if op == 0 || op > uint64(lastOperation) {
			d.fail(errMalformedEnvelope)
		}
		if d.number() != 0 {
			bucket = bucketPath(d.bytes())
		}
		writes = append(writes, bucketWrite{bucket, write{operation: operation(op), key: d.bytes(), value: d.bytes(), number: d.number()}})
	}
	return writes
}
