package largebuf

import (
	"math/bits"
	"sync"
)

const (
	// classBits gives eight sizes for each doubling, so that a buffer wastes at most an eighth.
	classBits = 3
	// maxPooledBits bounds the buffers that are reused: they have less than 2 MiB.
	maxPooledBits = 21

	// poison makes every header and every length invalid.
	poison = 0xdb
)

// Pool reuses the memory of released buffers. The garbage collector frees what stays unused. The zero value is ready,
// and safe for concurrent use.
type Pool struct {
	// Overwrite destroys the bytes of each released buffer, so that a test notices a reader that is not counted.
	// Under the race detector, every pool does so.
	Overwrite bool

	classes [(maxPooledBits-classBits+1)<<classBits + 1]sync.Pool
}

// memory is the part of a Buffer that is reused. The Buffer itself is not, so a late call cannot affect the next one's count.
type memory struct {
	bytes []byte
	sums  []uint32
}

// classOf returns the class of a size, and the capacity of that class.
func classOf(size int) (class, capacity int) {
	shift := max(bits.Len(uint(size))-classBits-1, 0)
	units := (size + 1<<shift - 1) >> shift
	return shift<<classBits + units, units << shift
}

// Get returns a buffer of a size, with arbitrary bytes.
func (p *Pool) Get(size int) *Buffer {
	if size >= 1<<maxPooledBits {
		return &Buffer{bytes: make([]byte, size)}
	}
	class, capacity := classOf(size)
	m, isReused := p.classes[class].Get().(*memory)
	if !isReused {
		m = &memory{bytes: make([]byte, capacity), sums: make([]uint32, 0, capacity/sumStep)}
	}
	b := &Buffer{bytes: m.bytes[:size:size], sums: prefixSums{steps: m.sums}, pool: p, memory: m}
	b.Retain()
	return b
}

// Copy returns a buffer that is filled with a copy of bytes.
func (p *Pool) Copy(bytes []byte) *Buffer {
	b := p.Get(len(bytes))
	copy(b.bytes, bytes)
	b.Filled(b.bytes)
	return b
}

func (p *Pool) put(b *Buffer) {
	if (p.Overwrite || raceDetector) && len(b.bytes) > 0 {
		b.bytes[0] = poison
		for done := 1; done < len(b.bytes); done *= 2 {
			copy(b.bytes[done:], b.bytes[:done])
		}
	}
	class, _ := classOf(len(b.bytes))
	p.classes[class].Put(b.memory)
}
