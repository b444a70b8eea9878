package eventlog

import "slices"

// tape is a sequence that grows at its end and shrinks at its start. An element keeps its position and is never
// overwritten, so clones and the results of slice can be read without a lock.
//
// The elements lie in chunks of one size, without gaps. So only the first and the last chunk have unused memory.
type tape[T byte | entry] struct {
	chunkLen   uint64
	chunks     [][]T
	origin     uint64 // the position of chunks[0][0]
	start, end uint64 // the positions of the first element, and after the last
	dropped    int    // at most this many slots precede chunks in its array
}

func (t *tape[T]) append(elements ...T) {
	t.end += uint64(len(elements))
	for full := int(t.chunkLen); len(elements) > 0; {
		if len(t.chunks) == 0 {
			t.chunks = [][]T{nil} // the first chunk grows on demand, so that a short tape is small
		} else if len(t.chunks[len(t.chunks)-1]) == full {
			t.chunks = append(t.chunks, make([]T, 0, full))
		}
		last := &t.chunks[len(t.chunks)-1]
		n := min(len(elements), full-len(*last))
		if len(*last)+n > cap(*last) {
			*last = append(make([]T, 0, min(2*len(*last)+n, full)), *last...)
		}
		*last, elements = append(*last, elements[:n]...), elements[n:]
	}
}

// dropBefore removes the elements before a position, and frees the chunks that have no others.
func (t *tape[T]) dropBefore(position uint64) {
	t.start = position
	if t.start == t.end {
		t.chunks, t.origin = nil, t.end
	}
	for t.start-t.origin >= t.chunkLen {
		t.chunks[0], t.chunks = nil, t.chunks[1:]
		t.origin += t.chunkLen
		t.dropped++
	}
	if t.dropped > len(t.chunks) {
		t.chunks, t.dropped = slices.Clone(t.chunks), 0
	}
}

// run returns the elements from a position to the end of its chunk.
func (t *tape[T]) run(position uint64) []T {
	i := position - t.origin
	return t.chunks[i/t.chunkLen][i%t.chunkLen:]
}

func (t *tape[T]) at(position uint64) T { return t.run(position)[0] }

// slice returns the elements from start up to but excluding end, read-only. It copies them only if they span chunks.
func (t *tape[T]) slice(start, end uint64) []T {
	n := int(end - start)
	if n == 0 {
		return []T{}
	}
	if run := t.run(start); n <= len(run) {
		return run[:n:n]
	}
	joined := make([]T, n)
	for done := 0; done < n; {
		done += copy(joined[done:], t.run(start+uint64(done)))
	}
	return joined
}

// clone returns a read-only copy that shares the chunks.
func (t *tape[T]) clone() tape[T] {
	c := *t
	c.chunks = slices.Clone(t.chunks)
	return c
}
