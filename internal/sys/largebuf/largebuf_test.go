package largebuf

import (
	"bytes"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"
)

func randomBytes(random *rand.Rand, n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(random.Uint32())
	}
	return data
}

func TestChecksumOfAnyPartIsThatOfItsBytes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	data := randomBytes(random, 1<<20+7)
	b := new(Pool).Get(len(data))
	copy(b.Bytes(), data)
	for filled := 0; filled < len(data); {
		end := min(filled+1+random.IntN(100_000), len(data))
		b.Filled(b.Bytes()[filled:end])
		filled = end
		ranges := [][2]int{{0, filled}, {0, len(data)}, {0, filled / sumStep * sumStep}, {min(sumStep, filled), filled}}
		for range 10 {
			from := random.IntN(filled)
			ranges = append(ranges, [2]int{from, from + random.IntN(filled-from+1)})
		}
		for _, r := range ranges {
			seed := random.Uint32()
			if got, want := b.Checksum(seed, b.Bytes()[r[0]:r[1]]), crc32.Update(seed, castagnoli, data[r[0]:r[1]]); got != want {
				t.Fatalf("bytes %v of %d: checksum %08x, want %08x", r, filled, got, want)
			}
		}
	}
}

func TestChecksumDoesNotReadABufferAgain(t *testing.T) {
	data := randomBytes(rand.New(rand.NewPCG(1, 2)), 4*MinBytes)
	want, b := crc32.Checksum(data[10:], castagnoli), Adopt(data)
	data[2*MinBytes]++
	if got := b.Checksum(0, data[10:]); got != want {
		t.Errorf("checksum %08x, want %08x", got, want)
	}
	if other := slices.Clone(data); b.Checksum(0, other) != crc32.Checksum(other, castagnoli) {
		t.Error("other bytes got the buffer's checksum")
	}
}

func TestBufferHoldsOnlyItsOwnBytes(t *testing.T) {
	all := make([]byte, 30)
	b := Adopt(all[10:20])
	for from := range all {
		for to := from; to <= len(all); to++ {
			if want := from >= 10 && to <= 20 && from < to; b.Holds(all[from:to]) != want {
				t.Errorf("bytes %d to %d: held %v, want %v", from, to, !want, want)
			}
		}
	}
}

func TestBufferIsOverwrittenWhenItsLastUserReleasesIt(t *testing.T) {
	pool, data := &Pool{Overwrite: true}, bytes.Repeat([]byte{1}, MinBytes+1)
	counted, kept := pool.Copy(data), pool.Copy(data)
	var readers Set
	for _, b := range []*Buffer{counted, counted, kept} {
		readers.Retain(b)
	}
	kept.Keep()
	counted.Release()
	kept.Release()
	if !bytes.Equal(counted.Bytes(), data) {
		t.Error("a buffer was overwritten while it had a user")
	}
	readers.Release()
	if bytes.Contains(counted.Bytes(), data[:1]) {
		t.Error("a buffer without users was not overwritten")
	}
	if !bytes.Equal(kept.Bytes(), data) {
		t.Error("a kept buffer was overwritten")
	}
}

func TestEachClassHasOneCapacity(t *testing.T) {
	capacities := make([]int, len(new(Pool).classes))
	for size := 1; size < 1<<maxPooledBits; size++ {
		class, capacity := classOf(size)
		isConsistent := capacities[class] == 0 || capacities[class] == capacity
		if capacity < size || capacity > size+size/8 || !isConsistent {
			t.Fatalf("size %d: class %d has %d bytes, and had %d", size, class, capacity, capacities[class])
		}
		capacities[class] = capacity
	}
}

func TestWriteBufferWithGapsEqualsACopy(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var gaps Gaps
	var buf, want []byte
	ends := []int{0}
	for i, size := range []int{MinBytes, 10, 3 * MinBytes, MinBytes + 1, 0, MinBytes - 1, 2 * MinBytes} {
		part := randomBytes(random, size)
		var buffers Set
		if i%2 == 0 {
			buffers = Set{Adopt(part)}
		}
		buf, want = gaps.Append(buf, part, buffers), append(want, part...)
		ends = append(ends, len(want))
	}
	if bytes.Equal(buf, want) {
		t.Fatal("the large parts were copied")
	}
	for i, from := range ends {
		for _, to := range ends[i:] {
			if gaps.Checksum(7, buf, from, to) != crc32.Update(7, castagnoli, want[from:to]) {
				t.Errorf("bytes %d to %d have a wrong checksum", from, to)
			}
		}
	}
	for range 100 {
		from := random.IntN(len(want))
		to := from + 1 + random.IntN(len(want)-from)
		if !bytes.Equal(slices.Concat(gaps.Parts(buf, from, to)...), want[from:to]) {
			t.Errorf("the parts from %d to %d have other bytes", from, to)
		}
	}
	if gaps.Fill(buf); !bytes.Equal(buf, want) || !gaps.IsEmpty() {
		t.Error("Fill has left a gap")
	}
}
