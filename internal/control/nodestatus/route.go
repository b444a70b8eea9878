package nodestatus

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

const (
	// maxOperationBytes bounds a request: the largest change, in base64.
	maxOperationBytes = 48 << 20
	// maxStreamRequest bounds the JSON at the start of a stream's body.
	maxStreamRequest = 16 << 20

	// errorTrailer has the quoted error that has ended a stream.
	errorTrailer = "Copycat-Error"
	// maxTrailerRunes keeps that error within the 4 KiB that net/http reads of a trailer. A quoted rune takes up to 10 bytes.
	maxTrailerRunes = 400
)

// Route is the handler of an Operation or a Stream.
type Route struct {
	pattern string
	handler http.HandlerFunc
}

// Operation is a request whose answer is JSON. Without a query, it is a POST whose body is JSON too.
type Operation[Request, Answer any] struct {
	Path   string
	method string
	query  *query[Request]
}

// Call sends the request to the node on a data directory. ErrNotRunning says that there is none. Without a query, the
// node gives up a little before ctx ends, so that its error can name the cause.
func (o Operation[Request, Answer]) Call(ctx context.Context, dir string, req Request) (answer Answer, err error) {
	var body io.ReadCloser
	if o.query != nil {
		body, err = open(ctx, o.method, dir, o.Path+o.query.format(req), nil)
	} else {
		within := time.Hour
		if deadline, ok := ctx.Deadline(); ok {
			within = time.Until(deadline) * 9 / 10
		}
		body, err = Stream[Request](fmt.Sprintf("%s?within=%dms", o.Path, within.Milliseconds())).Open(ctx, dir, req, nil)
	}
	if err != nil {
		return answer, err
	}
	if err := errors.Join(json.NewDecoder(body).Decode(&answer), body.Close()); err != nil {
		return answer, fmt.Errorf("node on %s: %w", dir, err)
	}
	return answer, nil
}

// Route makes f the handler. Its context ends when the time that the request allows has passed.
func (o Operation[Request, Answer]) Route(f func(context.Context, Request) (Answer, error)) Route {
	serve := func(w http.ResponseWriter, r *http.Request) ([]byte, error) {
		req, within, err := o.read(w, r)
		if err == nil {
			err = refuse(http.NewResponseController(w).SetWriteDeadline(time.Now().Add(max(within, 0)).Add(writeTimeout)))
		}
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(r.Context(), within)
		defer cancel()
		answer, err := f(ctx, req)
		if err != nil {
			return nil, err
		}
		return json.Marshal(answer)
	}
	return Route{cmp.Or(o.method, http.MethodPost) + " " + o.Path, func(w http.ResponseWriter, r *http.Request) {
		answer, err := serve(w, r)
		if err != nil {
			fail(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(append(answer, '\n')) // an error here is that of a client that has gone
	}}
}

func (o Operation[Request, Answer]) read(w http.ResponseWriter, r *http.Request) (req Request, _ time.Duration, _ error) {
	if o.query != nil {
		return o.query.parse(r.URL.Query())
	}
	within, err := time.ParseDuration(r.URL.Query().Get("within"))
	body, readErr := io.ReadAll(http.MaxBytesReader(w, r.Body, maxOperationBytes))
	if err = refuse(errors.Join(err, readErr)); err == nil {
		err = json.Unmarshal(body, &req)
	}
	return req, within, err
}

// Stream is the path of a POST without a time limit. Its body begins with JSON, and its answer is any bytes.
type Stream[Request any] string

// Open sends the request, followed by rest unless that is nil. The caller must close the answer.
func (s Stream[Request]) Open(ctx context.Context, dir string, req Request, rest io.Reader) (io.ReadCloser, error) {
	head, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	var body io.Reader = bytes.NewReader(head)
	if rest != nil {
		body = io.MultiReader(body, rest)
	}
	return open(ctx, http.MethodPost, dir, string(s), body)
}

// Route makes f the handler. If f fails after it has written, the caller reads that error in place of io.EOF.
func (s Stream[Request]) Route(f func(ctx context.Context, req Request, rest io.Reader, answer io.Writer) error) Route {
	return Route{"POST " + string(s), func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Trailer", errorTrailer)
		var req Request
		in, out := json.NewDecoder(io.LimitReader(r.Body, maxStreamRequest)), &watchedWriter{ResponseWriter: w}
		err := http.NewResponseController(w).SetWriteDeadline(time.Time{})
		if err == nil {
			err = in.Decode(&req)
		}
		if err == nil {
			err = f(r.Context(), req, io.MultiReader(in.Buffered(), r.Body), out)
		}
		switch {
		case err == nil:
		case out.used:
			w.Header().Set(errorTrailer, fmt.Sprintf("%.*q", maxTrailerRunes, err))
		default:
			fail(w, err)
		}
	}}
}

type watchedWriter struct {
	http.ResponseWriter
	used bool
}

func (w *watchedWriter) Write(p []byte) (int, error) {
	w.used = true
	return w.ResponseWriter.Write(p)
}

// Flush implements http.Flusher.
func (w *watchedWriter) Flush() {
	_ = http.NewResponseController(w.ResponseWriter).Flush() // the next write fails too
}
