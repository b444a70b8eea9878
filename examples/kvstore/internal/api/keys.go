package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/copycat-replication/copycat/structures/sharded"
)

func keyOf(r *http.Request) string { return strings.TrimPrefix(r.URL.Path, KeysPath) }

func (s *Server) get(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	level, levelErr := readLevel(r)
	match, matchErr := parseCondition(r, "If-Match")
	if err := cmp.Or(levelErr, matchErr); err != nil {
		return err
	}
	cached, _ := parseCondition(r, "If-None-Match") // a full response is always correct
	e, replica, err := s.store.Get(ctx, keyOf(r), level)
	if err != nil {
		return err
	}
	w.Header().Set("ETag", etag(e.Revision))
	switch {
	case match.given && !match.matches(e.Revision):
		return sharded.ErrConflict
	case cached.matches(e.Revision):
		w.WriteHeader(http.StatusNotModified)
	default:
		reply(w, http.StatusOK, Found{entryOf(e), replica.Shard, cmp.Or(replica.NodeName, replica.Node), replica.Role})
	}
	return nil
}

func (s *Server) put(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	value, valueErr := readJSON(r, "value", s.limits.ValueBytes)
	opts, optsErr := writeOptions(r)
	if err := cmp.Or(valueErr, optsErr); err != nil {
		return err
	}
	result, err := s.store.Put(ctx, keyOf(r), value, opts...)
	if err != nil {
		return err
	}
	w.Header().Set("ETag", etag(result.Revision))
	replyWritten(w, keyOf(r), result)
	return nil
}

func (s *Server) delete(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	opts, err := writeOptions(r)
	if err != nil {
		return err
	}
	result, err := s.store.Delete(ctx, keyOf(r), opts...)
	if err != nil {
		return err
	}
	replyWritten(w, keyOf(r), result)
	return nil
}

func writeOptions(r *http.Request) ([]sharded.WriteOption, error) {
	_, levelErr := readLevel(r) // a write satisfies every level
	match, matchErr := parseCondition(r, "If-Match")
	none, noneErr := parseCondition(r, "If-None-Match")
	opts := []sharded.WriteOption{sharded.WithIdempotencyKey(r.Header.Get("Idempotency-Key"))}
	switch err := cmp.Or(levelErr, matchErr, noneErr); {
	case err != nil:
		return nil, err
	case none.given && (match.given || !none.star):
		return nil, invalid("a write takes either If-Match or If-None-Match: *")
	case none.star:
		opts = append(opts, sharded.IfRevision(0))
	case match.star:
		opts = append(opts, sharded.IfExists())
	case match.given:
		opts = append(opts, sharded.IfRevision(match.revision))
	}
	if !r.Form.Has("ttl") {
		return opts, nil
	}
	ttl, err := parseTTL(r.Form.Get("ttl"))
	return append(opts, ttl), err
}

func replyWritten(w http.ResponseWriter, key string, result sharded.Result) {
	if result.Replayed {
		w.Header().Set("Idempotent-Replayed", "true")
	}
	reply(w, http.StatusOK, Written{key, result.Revision, result.Shard, result.Existed})
}

// cursorMark tells a page's cursor from other text that happens to be base64.
const cursorMark = "after:"

func (s *Server) list(ctx context.Context, w http.ResponseWriter, r *http.Request) (err error) {
	q := sharded.Query{Prefix: r.Form.Get("prefix")}
	if q.Level, err = readLevel(r); err != nil {
		return err
	}
	if r.Form.Has("limit") {
		if q.Limit, err = number(r, "limit", sharded.MaxPage); err != nil {
			return err
		}
	}
	if cursor := r.Form.Get("cursor"); cursor != "" {
		text, err := base64.RawURLEncoding.DecodeString(cursor)
		if err != nil || !strings.HasPrefix(string(text), cursorMark+q.Prefix) {
			return invalid("the cursor is not from a page of this prefix")
		}
		q.After = string(text[len(cursorMark):])
	}
	found, err := s.store.List(ctx, q)
	if err != nil {
		return err
	}
	page := Page{Entries: make([]Entry, len(found.Entries))}
	for i, e := range found.Entries {
		page.Entries[i] = entryOf(e)
	}
	if found.Next != "" {
		page.Cursor = base64.RawURLEncoding.EncodeToString([]byte(cursorMark + found.Next))
	}
	reply(w, http.StatusOK, page)
	return nil
}
