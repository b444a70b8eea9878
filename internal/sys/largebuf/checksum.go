package largebuf

import "hash/crc32"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumStep is the distance between the stored checksums of a buffer's prefixes. It is the block that hash/crc32 reads
// fastest on amd64. The checksum of any part then takes a read of less than two such blocks.
const sumStep = 4032

// prefixSums has the checksums of the first bytes of a buffer.
type prefixSums struct {
	size  int      // of the bytes that are summed
	all   uint32   // of those
	steps []uint32 // steps[i] is that of the first (i+1)·sumStep bytes
}

// Filled computes the checksums of part, which the creator has filled. It does nothing unless part continues the bytes
// that were passed before.
func (b *Buffer) Filled(part []byte) {
	if offset, holds := b.offsetOf(part); !holds || offset != b.sums.size {
		return
	}
	for s := &b.sums; len(part) > 0; {
		n := min(len(part), sumStep-s.size%sumStep)
		s.all, s.size, part = crc32.Update(s.all, castagnoli, part[:n]), s.size+n, part[n:]
		if s.size%sumStep == 0 {
			s.steps = append(s.steps, s.all)
		}
	}
}

// Checksum returns the CRC-32C of any bytes, continued from a seed. It does not read again what was passed to Filled.
func (b *Buffer) Checksum(seed uint32, part []byte) uint32 {
	from, holds := b.offsetOf(part)
	if to := from + len(part); holds && to <= b.sums.size && len(part) > 2*sumStep {
		return b.prefixSum(to) ^ shift(b.prefixSum(from)^seed, len(part))
	}
	return crc32.Update(seed, castagnoli, part)
}

// prefixSum returns the checksum of the first n bytes.
func (b *Buffer) prefixSum(n int) uint32 {
	if n == b.sums.size {
		return b.sums.all
	}
	var sum uint32
	whole := n / sumStep
	if whole > 0 {
		sum = b.sums.steps[whole-1]
	}
	return crc32.Update(sum, castagnoli, b.bytes[whole*sumStep:n])
}

// shift returns the difference between two checksums of the same n bytes, given the difference between
// their seeds. A CRC is linear, so this is that difference times x^(8n), modulo the polynomial.
func shift(difference uint32, n int) uint32 {
	for k := 0; n > 0; k, n = k+1, n>>1 {
		if n&1 != 0 {
			difference = multiply(difference, byteShifts[k])
		}
	}
	return difference
}

// byteShifts[k] is x^(8·2^k). The top bit is the coefficient of x^0.
var byteShifts = func() (powers [64]uint32) {
	powers[0] = 1 << (31 - 8)
	for k := 1; k < len(powers); k++ {
		powers[k] = multiply(powers[k-1], powers[k-1])
	}
	return powers
}()

// multiply multiplies two polynomials modulo Castagnoli's.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b * (a >> 31)
		b = b>>1 ^ crc32.Castagnoli*(b&1)
	}
	return product
}
