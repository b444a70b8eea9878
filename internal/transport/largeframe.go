package transport

import (
	"io"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/largebuf"
)

// A large message is read into one largebuf.Buffer, which shares no bytes with other messages. The checksums that
// verify its frames stay with that buffer, and serve the WAL too.

// maxMessageHead bounds the head of a message in a frame.
const maxMessageHead = 64

// bodyInBuffer reads the body of a frame. The buffer is nil unless it holds the body.
func (f *frameReader) bodyInBuffer(size int, kind byte, compressed bool) (body []byte, buffer *largebuf.Buffer, err error) {
	beginsMessage := kind == frameMessages || kind == framePiece
	wantsBuffer := size >= largebuf.MinBytes && f.pool != nil
	switch {
	case compressed:
	case kind == framePieceMore && size <= len(f.room):
		body, buffer = f.room[:size], f.roomOf
	case beginsMessage && wantsBuffer:
		if buffer, err = f.bufferForMessage(size); err != nil {
			return nil, nil, err
		} else if buffer != nil {
			body = buffer.Bytes()[:size]
		}
	}
	if body == nil {
		body, err = f.body(size, kind, compressed)
		return body, nil, err
	}
	if _, err = io.ReadFull(f.r, body); err == nil {
		buffer.Filled(body)
	}
	return body, buffer, err
}

// bufferForMessage returns a buffer for the head and the whole payload of the message that a body begins with.
// It returns nil if the body has other messages too. The head is not verified yet, so the size is bounded.
func (f *frameReader) bufferForMessage(bodySize int) (*largebuf.Buffer, error) {
	head, err := f.r.Peek(maxMessageHead)
	if err != nil {
		return nil, err
	}
	d := decoder{rest: head}
	_, payloadSize := d.messageHead(id.Group{}, true)
	size := len(head) - len(d.rest) + int(min(payloadSize, keepScratch))
	hasOtherMessages, isTooLarge := size < bodySize, size > keepScratch
	if d.failed || hasOtherMessages || isTooLarge {
		return nil, nil
	}
	return f.pool.Get(size), nil
}
