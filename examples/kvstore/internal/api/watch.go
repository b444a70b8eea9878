package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// Heartbeat is the longest silence on a watch. Either end gives up after three.
const Heartbeat = 5 * time.Second

// watch streams server-sent events. Each id is a cursor that any server accepts. A server that
// has no quorum ends the stream, so that the client fails over.
func (s call) watch(opening context.Context, w http.ResponseWriter, r *http.Request) error {
	from := cmp.Or(r.Header.Get("Last-Event-ID"), r.Form.Get("cursor"))
	watcher, err := s.store.Watch(copycat.RequireQuorum(opening), r.Form.Get("prefix"), sharded.Cursor(from))
	if err != nil {
		return err
	}
	defer watcher.Close()
	ctx, end := context.WithCancelCause(r.Context())
	defer end(nil)
	defer context.AfterFunc(s.running, func() { end(errors.New("the server is stopping")) })()

	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	frame := fmt.Appendf(nil, "id: %s\n\n", watcher.Cursor())
	for send(w, frame) == nil && err == nil {
		frame, err = nextFrame(ctx, watcher)
	}
	return nil
}

// nextFrame returns an event, a heartbeat or, together with an error, the last frame.
func nextFrame(ctx context.Context, watcher *sharded.Watcher[[]byte]) ([]byte, error) {
	beat, cancel := context.WithTimeout(ctx, Heartbeat)
	defer cancel()
	var frame bytes.Buffer
	e, err := watcher.Next(beat)
	switch {
	case err == nil:
		fmt.Fprintf(&frame, "id: %s\ndata: ", e.Cursor)
		err = encode(&frame, Event{e.Type.String(), entryOf(e.Entry)})
	case beat.Err() != nil && ctx.Err() == nil:
		return fmt.Appendf(nil, "id: %s\n\n", watcher.Cursor()), nil
	default:
		frame.WriteString("event: error\ndata: ")
		err = cmp.Or(encode(&frame, errorOf(cmp.Or(context.Cause(ctx), err))), err)
	}
	return append(frame.Bytes(), '\n'), err
}

func isEventSource(r *http.Request) bool {
	return r.URL.Path == watchPath && strings.Contains(strings.ToLower(r.Header.Get("Accept")), "text/event-stream")
}

// postponeWatch sends a temporary error as a stream of one event. An EventSource reconnects after that, but
// gives up after any status other than 200. An event without an id could reset its cursor.
func postponeWatch(w http.ResponseWriter, r *http.Request, e *Error) {
	w.Header().Set("Content-Type", "text/event-stream")
	frame := bytes.NewBufferString("retry: 1000\nid: " + r.Header.Get("Last-Event-ID") + "\nevent: error\ndata: ")
	if encode(frame, e) == nil {
		_ = send(w, append(frame.Bytes(), '\n')) // fails only if the client is gone
	}
}

func send(w http.ResponseWriter, frame []byte) error {
	control := http.NewResponseController(w)
	if err := control.SetWriteDeadline(time.Now().Add(3 * Heartbeat)); err != nil {
		return err
	}
	_, err := w.Write(frame)
	return cmp.Or(err, control.Flush())
}
