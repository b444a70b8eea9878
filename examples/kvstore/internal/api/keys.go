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

func (s call) get(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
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
	w.Header().Set("Cache-Control", "no-cache") // a cache must revalidate, or it would serve stale reads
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

func (s call) put(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	value, valueErr := readJSON(r, "value", s.limits.ValueBytes)
	opts, optsErr := writeOptions(r)
	if err := cmp.Or(valueErr, optsErr); err != nil {
		return err
	}
	result, err := s.writeIf(ctx, r, func(conditions ...sharded.WriteOption) (sharded.Result, error) {
		return s.store.Put(ctx, keyOf(r), value, append(conditions, opts...)...)
	})
	if err != nil {
		return err
	}
	w.Header().Set("ETag", etag(result.Revision))
	replyWritten(w, keyOf(r), result)
	return nil
}

func (s call) delete(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	opts, err := writeOptions(r)
	if err != nil {
		return err
	}
	result, err := s.writeIf(ctx, r, func(conditions ...sharded.WriteOption) (sharded.Result, error) {
		return s.store.Delete(ctx, keyOf(r), append(conditions, opts...)...)
	})
	if err != nil {
		return err
	}
	replyWritten(w, keyOf(r), result)
	return nil
}

func writeOptions(r *http.Request) ([]sharded.WriteOption, error) {
	if _, err := readLevel(r); err != nil || !r.Form.Has("ttl") { // a write satisfies every level
		return nil, err
	}
	ttl, err := parseTTL(r.Form.Get("ttl"))
	return []sharded.WriteOption{ttl}, err
}

func replyWritten(w http.ResponseWriter, key string, result sharded.Result) {
	if result.Replayed {
		w.Header().Set("Idempotent-Replayed", "true")
	}
	reply(w, http.StatusOK, Written{key, result.Revision, result.Shard, result.Existed})
}

// cursorMark tells a page's cursor from other text that happens to be base64.
const cursorMark = "after:"

func (s call) list(ctx context.Context, w http.ResponseWriter, r *http.Request) (err error) {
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
