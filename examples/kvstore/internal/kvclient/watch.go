package kvclient

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
)

// Watch calls started once the watch is in place, and then each for every change below prefix.
// When a server fails, it resumes on the next one without a gap or a repeat.
func (c *Client) Watch(ctx context.Context, prefix string, started func(), each func(api.Event)) error {
	var cursor string
	return c.failOver(ctx, func(server string) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		silence := time.AfterFunc(3*api.Heartbeat, cancel)
		defer silence.Stop()
		response, err := c.open(ctx, "GET", server+"/v1/watch?prefix="+url.QueryEscape(prefix), http.Header{"Last-Event-Id": {cursor}}, nil)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		lines := bufio.NewScanner(response.Body)
		lines.Buffer(nil, 4<<20)
		for {
			frame, err := readFrame(lines)
			switch data := []byte(frame["data"]); {
			case err != nil:
				return err
			case frame["event"] == "error":
				var e api.Error
				return cmp.Or[error](json.Unmarshal(data, &e), &e)
			case cursor == "":
				started()
			case len(data) > 0:
				var e api.Event
				if err := json.Unmarshal(data, &e); err != nil {
					return err
				}
				each(e)
			}
			cursor = frame["id"]
			silence.Reset(3 * api.Heartbeat)
		}
	})
}

// readFrame returns the fields of the next complete server-sent event.
func readFrame(lines *bufio.Scanner) (map[string]string, error) {
	frame := map[string]string{}
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), ": ")
		if name == "" {
			return frame, nil
		}
		frame[name] = value
	}
	return nil, cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}
