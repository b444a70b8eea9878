package transport

import (
	"bufio"
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
)

// withPart returns a message with a part of random bytes between two small ones, like an append.
func withPart(n uint64, size int) Message {
	part := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(part) // it never fails
	m := numbered(1, n, 8)
	if m.Parts = [][]byte{part, {1, 2, 3}}; size >= largebuf.MinBytes {
		m.Buffers = largebuf.Set{largebuf.Adopt(part)}
	}
	return m
}

func contentOf(m Message) []byte { return slices.Concat(append([][]byte{m.Payload}, m.Parts...)...) }

func TestLargeMessageArrivesInABufferOfItsOwn(t *testing.T) {
	onBoth(t, func(t *testing.T, c *cluster) {
		sizes := []int{10, largebuf.MinBytes, 10, 10, 200 << 10, 60 << 10, 10, 256 << 10, 1 << 20, 10, 3 << 20, 10}
		for i, key := range [][]byte{nil, bytes.Repeat([]byte{7}, 32)} {
			c.key = key
			h, to := newRecorder(), byte(2*i+2)
			receiver := c.config(to, h)
			receiver.ReceiveBuffers = &largebuf.Pool{Overwrite: true}
			c.start(receiver)
			sender := c.start(c.config(to-1, newRecorder()))
			for n, size := range sizes {
				if err := sender.Send(nodeID(to), withPart(uint64(n), size)); err != nil {
					t.Fatal(err)
				}
			}
			for n, size := range sizes {
				m := await(t, h.messages, "message")
				if !bytes.Equal(m.Payload, contentOf(withPart(uint64(n), size))) {
					t.Fatalf("message %d has changed", n)
				}
				if want := size >= largebuf.MinBytes && size <= 1<<20; m.Buffers.Find(m.Payload).IsPooled() != want {
					t.Errorf("message %d, of %d bytes, is in a reusable buffer: %v", n, size, !want)
				}
				m.Buffers.Release() // which must not affect the next messages
			}
		}
	})
}

// readAll returns the frames of a stream, as a receiver of messages reads them.
func readAll(wire []byte) (frames []frame, _ error) {
	r := frameReader{r: bufio.NewReader(bytes.NewReader(wire)), max: 1 << 20, pool: new(largebuf.Pool)}
	large := assembler{max: 8 << 20}
	for read := 0; read < len(wire); {
		r.room, r.roomOf = large.room()
		f, err := r.next()
		switch {
		case err != nil:
		case f.kind == framePiece:
			err = large.first(f.body, f.buffer)
		case f.kind == framePieceMore:
			_, _, err = large.more(f.body)
		}
		if err != nil {
			return nil, err
		}
		frames, read = append(frames, f), read+frameHeader+len(f.body)
	}
	return frames, nil
}

func packAll(gaps *largebuf.Gaps, messages ...Message) (wire []byte) {
	p := packer{piece: 64 << 10, queue: fifo{list: slices.Clone(messages)}, gaps: gaps}
	for p.loaded() {
		wire = p.pack(wire)
	}
	gaps.Fill(wire)
	return wire
}

func TestFlippedBitInALargeMessageIsFound(t *testing.T) {
	t.Parallel()
	messages := []Message{withPart(1, 40<<10), withPart(2, 150<<10)}
	wire := packAll(new(largebuf.Gaps), messages...)
	if !bytes.Equal(wire, packAll(nil, messages...)) {
		t.Fatal("frames with gaps differ from those with copies")
	}
	if _, err := readAll(wire); err != nil {
		t.Fatal(err)
	}
	for at := frameHeader; at < len(wire); at += 997 {
		wire[at] ^= 4
		if _, err := readAll(wire); !errors.Is(err, ErrMalformed) {
			t.Errorf("byte %d: got %v, want ErrMalformed", at, err)
		}
		wire[at] ^= 4
	}
}

// The last release packs a large message together with others.
func TestFrameOfSeveralMessagesGetsNoBuffer(t *testing.T) {
	t.Parallel()
	frames, err := readAll(packAll(nil, numbered(1, 1, 40<<10), numbered(1, 2, 8)))
	if err != nil || len(frames) != 1 || frames[0].buffer != nil {
		t.Errorf("%d frames, %v; want one without a buffer", len(frames), err)
	}
}
