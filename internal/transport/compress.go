package transport

import (
	"fmt"

	"github.com/klauspost/compress/s2"
)

const (
	// compressMin is the smallest body worth compressing: below it the saving does
	// not pay for a packet less.
	compressMin = 512
	// compressMax is the largest one that is compressed. A few bytes can say that
	// they unpack to any size, for which the memory is made before they are looked at.
	compressMax = 1 << 20
)

// compressFrame replaces the body that follows start in buf by its compressed
// form, if that is smaller, and returns buf and the flag for the header.
// scratch is kept for the next call.
func compressFrame(buf []byte, start int, scratch *[]byte) ([]byte, byte) {
	body := buf[start+frameHeader:]
	if len(body) < compressMin || len(body) > compressMax {
		return buf, 0
	}
	if need := s2.MaxEncodedLen(len(body)); cap(*scratch) < need {
		*scratch = make([]byte, need)
	}
	//lint:ignore SA1019 S2 is part of the protocol.
	small := s2.Encode((*scratch)[:cap(*scratch)], body)
	if len(small) >= len(body) {
		return buf, 0
	}
	return append(buf[:start+frameHeader], small...), flagCompressed
}

// decompress unpacks a body into memory of its own, after checking the size
// that it claims.
func decompress(body []byte, limit int) ([]byte, error) {
	n, err := s2.DecodedLen(body)
	if err != nil {
		return nil, fmt.Errorf("%w: compressed frame: %w", ErrMalformed, err)
	}
	if n > limit {
		return nil, fmt.Errorf("%w: frame of %d bytes once unpacked, %d are allowed", ErrMalformed, n, limit)
	}
	out, err := s2.Decode(nil, body)
	if err != nil {
		return nil, fmt.Errorf("%w: compressed frame: %w", ErrMalformed, err)
	}
	return out, nil
}
