package nodestatus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/copycat-replication/copycat/internal/sys/errno"
)

// ErrNoAnswer says that a request may have reached the node, and that no answer has come.
var ErrNoAnswer = errors.New("does not answer")

// Ask asks the node that runs on a data directory. ErrNotRunning says that there is none, or that it is
// still starting: then the error is a *StartingError.
func Ask(ctx context.Context, dir string) (Status, error) {
	s, err := GetStatus.Call(ctx, dir, struct{}{})
	if err != nil {
		return Status{}, err
	}
	if s.Version > Version {
		return Status{}, fmt.Errorf("node on %s: its answer is of version %d, this command knows %d", dir, s.Version, Version)
	}
	return s, nil
}

// open sends a request, and returns the body of a successful response.
func open(ctx context.Context, method, dir, what string, body io.Reader) (io.ReadCloser, error) {
	conn, err := dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}}
	req, err := http.NewRequestWithContext(ctx, method, "http://node"+what, body)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	resp, err := client.Do(req)
	if err != nil {
		_ = conn.Close() // unless the client has done so
		return nil, fmt.Errorf("the node on %s %w: %w", dir, ErrNoAnswer, err)
	}
	if resp.StatusCode == http.StatusOK {
		return answerBody{resp, dir}, nil
	}
	if resp.StatusCode == http.StatusNotFound {
		return nil, errors.Join(fmt.Errorf("node on %s: it runs a version without this command: %w", dir, errors.ErrUnsupported), resp.Body.Close())
	}
	text, err := io.ReadAll(resp.Body)
	var cause error = Refusal(strings.TrimSpace(string(text)))
	switch {
	case resp.Header.Get(startingHeader) != "":
		cause = parseStarting(dir, string(text))
	case resp.StatusCode != http.StatusBadRequest:
		cause = fmt.Errorf("node on %s: %v", dir, cause)
	}
	return nil, errors.Join(cause, err, resp.Body.Close())
}

// answerBody is the body of a successful response. It ends with the error in the response's trailer, if there is one.
type answerBody struct {
	response *http.Response
	dir      string
}

// Read implements io.Reader.
func (b answerBody) Read(p []byte) (int, error) {
	n, err := b.response.Body.Read(p)
	if err != io.EOF {
		return n, err
	}
	if cause, malformed := strconv.Unquote(b.response.Trailer.Get(errorTrailer)); malformed == nil {
		err = fmt.Errorf("node on %s: %s", b.dir, cause)
	}
	return n, err
}

// Close implements io.Closer.
func (b answerBody) Close() error { return b.response.Body.Close() }

// dial connects to the socket in a data directory, or to a remote node.
func dial(ctx context.Context, dir string) (net.Conn, error) {
	if remote, ok := ctx.Value(remoteKey{}).(Dialer); ok && IsAddress(dir) {
		return remote(ctx, dir)
	}
	elsewhere, err := find(dir)
	if err != nil {
		return nil, err
	}
	conn, err := dialSocket(ctx, dir)
	if err != nil && elsewhere != "" {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", elsewhere)
	}
	switch {
	case errno.Is(err, syscall.ECONNREFUSED), errors.Is(err, fs.ErrNotExist): // its process was killed
		return nil, fmt.Errorf("%w: %s", ErrNotRunning, dir)
	case errors.Is(err, fs.ErrPermission):
		return nil, forbidden(dir)
	case err != nil:
		return nil, fmt.Errorf("the node on %s does not answer: %w", dir, err)
	}
	return conn, nil
}

// forbidden is for a directory that belongs to somebody else: whether a node runs on
// it cannot be told, and must not be taken for a no.
func forbidden(dir string) error {
	return fmt.Errorf("%s: %w: use the user that the node runs as", dir, fs.ErrPermission)
}

// find fails if a directory has no socket. It returns the path in status.addr, if there is one.
func find(dir string) (string, error) {
	written, err := os.ReadFile(filepath.Join(dir, addressName))
	switch {
	case err == nil:
		return strings.TrimSpace(string(written)), nil
	case errors.Is(err, fs.ErrPermission):
		return "", forbidden(dir)
	}
	if _, err := os.Stat(filepath.Join(dir, socketName)); err != nil {
		if _, err := os.Stat(dir); err != nil {
			return "", fmt.Errorf("%w: %w", ErrNotRunning, err)
		}
		if _, err := os.Stat(filepath.Join(dir, "node.json")); err != nil {
			return "", fmt.Errorf("%w: %s is no data directory, it has no node.json", ErrNotRunning, dir)
		}
		return "", fmt.Errorf("%w: %s", ErrNotRunning, dir)
	}
	return "", nil
}
