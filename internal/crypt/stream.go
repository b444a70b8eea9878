package crypt

import (
	"bytes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// A stream is its salt and a series of chunks, each with a tag. Every chunk holds chunkBytes, except the last,
// which holds fewer, possibly none. A chunk's nonce is its number and whether it is the last one.
const chunkBytes = 64 << 10

// SealedSize returns the size of a stream that holds plain bytes.
func SealedSize(plain int64) int64 { return saltBytes + plain + (plain/chunkBytes+1)*tagBytes }

// PlainSize reverses SealedSize.
func PlainSize(sealed int64) int64 {
	sealed = max(sealed-saltBytes-tagBytes, 0)
	return sealed - sealed/(chunkBytes+tagBytes)*tagBytes
}

// chunks is what both ends of a stream keep.
type chunks struct {
	aead  cipher.AEAD
	count uint64
	buf   []byte
	err   error // ends the stream
}

func (k Key) newChunks(ring *api.Keyring, index uint64, salt []byte) (chunks, error) {
	aead, err := k.saltedCipher(ring, fmt.Sprintf("snapshot %d", index), salt)
	return chunks{aead: aead, buf: make([]byte, 0, chunkBytes+tagBytes)}, err
}

func (c *chunks) nextNonce(last bool) []byte {
	nonce := make([]byte, nonceBytes)
	binary.LittleEndian.PutUint64(nonce, c.count)
	if c.count++; last {
		nonce[nonceBytes-1] = 1
	}
	return nonce
}

type writer struct {
	chunks
	to io.Writer
}

// NewWriter encrypts the snapshot of a log index. Close ends the stream, and leaves to open.
func (k Key) NewWriter(to io.Writer, ring *api.Keyring, index uint64, random Random) (io.WriteCloser, error) {
	salt := make([]byte, saltBytes)
	if err := random(salt); err != nil {
		return nil, err
	}
	c, err := k.newChunks(ring, index, salt)
	if err == nil {
		_, err = to.Write(salt)
	}
	if err != nil {
		return nil, err
	}
	return &writer{c, to}, nil
}

func (w *writer) Write(p []byte) (n int, _ error) {
	for w.err == nil && n < len(p) {
		part := p[n:min(len(p), n+chunkBytes-len(w.buf))]
		if w.buf, n = append(w.buf, part...), n+len(part); len(w.buf) == chunkBytes {
			w.flush(false)
		}
	}
	return n, w.err
}

func (w *writer) flush(last bool) {
	_, w.err = w.to.Write(w.aead.Seal(w.buf[:0], w.nextNonce(last), w.buf, nil))
	w.buf = w.buf[:0]
}

func (w *writer) Close() error {
	if w.err == nil {
		w.flush(true)
	}
	err := w.err
	w.err = io.ErrClosedPipe
	return err
}

type reader struct {
	chunks
	key   Key
	from  io.Reader
	plain []byte // of buf, not read yet
}

// NewReader reverses NewWriter. It returns only authenticated bytes, and io.EOF only at the stream's real end.
func (k Key) NewReader(from io.Reader, ring *api.Keyring, index uint64) (io.Reader, error) {
	salt, err := fill(from, make([]byte, saltBytes))
	if err != nil {
		return nil, err
	}
	c, err := k.newChunks(ring, index, salt)
	if err != nil {
		return nil, err
	}
	return &reader{chunks: c, key: k, from: from}, nil
}

func (r *reader) Read(p []byte) (int, error) {
	if len(r.plain) == 0 && r.err == nil {
		r.plain, r.err = r.nextChunk()
	}
	if len(r.plain) == 0 {
		return 0, r.err
	}
	n := copy(p, r.plain)
	r.plain = r.plain[n:]
	return n, nil
}

// nextChunk returns io.EOF with the last one.
func (r *reader) nextChunk() ([]byte, error) {
	sealed, err := fill(r.from, r.buf[:chunkBytes+tagBytes])
	if err != nil {
		return nil, err
	}
	last := len(sealed) < chunkBytes+tagBytes
	plain, err := r.aead.Open(sealed[:0], r.nextNonce(last), sealed, nil)
	switch {
	case err != nil:
		return nil, r.key.fail(api.ErrTampered)
	case last:
		return plain, io.EOF
	}
	return plain, nil
}

// fill reads until buf is full or the input ends. Unlike io.ReadFull, it tells that end from the input's own
// io.ErrUnexpectedEOF.
func fill(from io.Reader, buf []byte) ([]byte, error) {
	for n := 0; n < len(buf); {
		more, err := from.Read(buf[n:])
		if n += more; err == io.EOF {
			return buf[:n], nil
		} else if err != nil {
			return nil, err
		}
	}
	return buf, nil
}

type sealingReader struct {
	plain  io.Reader
	sealed bytes.Buffer
	w      io.WriteCloser // nil after the end
}

// SealReader returns what NewWriter would write for the bytes of plain.
func (k Key) SealReader(plain io.Reader, ring *api.Keyring, index uint64, random Random) (_ io.Reader, err error) {
	r := &sealingReader{plain: plain}
	r.w, err = k.NewWriter(&r.sealed, ring, index, random)
	return r, err
}

func (r *sealingReader) Read(p []byte) (int, error) {
	if r.sealed.Len() == 0 && r.w != nil {
		_, err := io.CopyN(r.w, r.plain, chunkBytes)
		if err == io.EOF {
			err, r.w = r.w.Close(), nil
		}
		if err != nil {
			return 0, err
		}
	}
	return r.sealed.Read(p)
}
