package timeline

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/transport"
)

// Each RPC of the engine and the catalog ends with a stamp of the caller's timeline. All those requests are protobuf
// messages, and the stamp is a field of number 2047 that their decoders skip. A node of another timeline answers
// with nothing but its own stamp, so that either side learns if it is behind.
const stampPrefix = "\xfa\x7f\x0ctimeline"

func stamp(number uint32) []byte { return binary.BigEndian.AppendUint32([]byte(stampPrefix), number) }

// cutStamp returns what precedes a message's stamp.
func cutStamp(message []byte) (rest []byte, number uint32, stamped bool) {
	at := len(message) - 4
	if at < 0 {
		return message, 0, false
	}
	if rest, stamped = bytes.CutSuffix(message[:at], []byte(stampPrefix)); !stamped {
		return message, 0, false
	}
	return rest, binary.BigEndian.Uint32(message[at:]), true
}

// Call makes a stamped RPC. It fails with transport.ErrNotReady if either node is behind the other.
func (t *Tracker) Call(ctx context.Context, via *transport.Transport, to id.Node, method uint16, request []byte) ([]byte, error) {
	if t.Behind() {
		return nil, fmt.Errorf("%w: %w", transport.ErrNotReady, ErrBehind)
	}
	answer, err := via.Call(ctx, to, method, slices.Concat(request, stamp(t.Current())))
	if rest, theirs, stamped := cutStamp(answer); stamped && len(rest) == 0 {
		t.Hear(to, theirs)
		return nil, fmt.Errorf("%w: it and this node have not followed the same promotion yet", transport.ErrNotReady)
	}
	return answer, err
}

// Admit returns a request without its stamp, or else the answer that refuses it. A request of release 0.14 has no
// stamp, and is admitted.
func (t *Tracker) Admit(from id.Node, message []byte) (request, refusal []byte) {
	request, theirs, stamped := cutStamp(message)
	if !stamped {
		return request, nil
	}
	t.Hear(from, theirs)
	if own := t.Current(); theirs != own {
		return nil, stamp(own)
	}
	return request, nil
}
