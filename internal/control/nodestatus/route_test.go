package nodestatus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

func TestStreamEndsWithTheErrorOfItsHandler(t *testing.T) {
	t.Parallel()
	type request struct {
		Bytes int
		Error string
	}
	const stream Stream[request] = "/stream"
	answer := func(_ context.Context, req request, _ io.Reader, w io.Writer) error {
		if _, err := w.Write(make([]byte, req.Bytes)); err != nil || req.Error == "" {
			return err
		}
		return errors.New(req.Error)
	}
	dir := testenv.SocketDir(t)
	s, err := Serve(dir, t.Name(), slog.New(slog.DiscardHandler), Answers{stream.Route(answer)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()

	const cause = "no space left\non /données"
	for _, req := range []request{{1, ""}, {1 << 20, ""}, {1, cause}, {1 << 20, cause}, {1, cause + strings.Repeat("é", 10000)}} {
		body, err := stream.Open(t.Context(), dir, req, nil)
		if err != nil {
			t.Fatal(err)
		}
		n, err := io.Copy(io.Discard, body)
		hasCause := strings.Contains(fmt.Sprint(err), cause)
		if n != int64(req.Bytes) || req.Error == "" && err != nil || req.Error != "" && !hasCause {
			t.Errorf("%d bytes and %.40q arrive as %d bytes and %v", req.Bytes, req.Error, n, err)
		}
		_ = body.Close() // it was only read
	}
}
