package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// maxETags bounds a list of ETags, because each may cost a commit.
const maxETags = 32

func etag(revision uint64) string { return `"` + strconv.FormatUint(revision, 10) + `"` }

// condition is an If-Match or If-None-Match header (RFC 9110, section 13.1).
type condition struct {
	given, star bool
	revisions   []uint64 // ascending, without the ETags that no key can have
}

func (c condition) matches(revision uint64) bool {
	return c.star || slices.Contains(c.revisions, revision)
}

// listedETag matches the first element of a list. A revision needs no quotes.
var listedETag = regexp.MustCompile(`^[ \t,]*(W/)?("[^" \t]*"|\d+)[ \t]*(?:,[ \t,]*|$)`)

func parseCondition(r *http.Request, header string) (condition, error) {
	values := r.Header[header]
	text := strings.Join(values, ", ")
	if values == nil || text == "*" {
		return condition{given: values != nil, star: text == "*"}, nil
	}
	c := condition{given: true}
	for n, rest := 0, text; n == 0 || rest != ""; n++ {
		element := listedETag.FindStringSubmatch(rest)
		if element == nil || n == maxETags {
			return condition{}, invalid(fmt.Sprintf(`%s %.100q is neither * nor a list of up to %d ETags such as "7"`, header, text, maxETags))
		}
		rest = rest[len(element[0]):]
		weak, tag := element[1] != "", strings.Trim(element[2], `"`)
		revision, err := strconv.ParseUint(tag, 10, 64)
		if err == nil && tag[0] != '0' && (!weak || header == "If-None-Match") {
			c.revisions = append(c.revisions, revision)
		}
	}
	slices.Sort(c.revisions)
	return c, nil
}

// writeIf calls write with the request's conditions and idempotency key.
func (s call) writeIf(ctx context.Context, r *http.Request, write func(...sharded.WriteOption) (sharded.Result, error)) (result sharded.Result, err error) {
	attempts, err := s.attempts(ctx, r)
	if err != nil {
		return result, err
	}
	for i, opts := range attempts {
		id := r.Header.Get("Idempotency-Key")
		if id != "" && i > 0 { // the store remembers a conflict too, so a retry repeats the same steps
			id = fmt.Sprintf("%d\n%s", i, id)
		}
		if result, err = write(append(opts, sharded.WithIdempotencyKey(id))...); !errors.Is(err, sharded.ErrConflict) {
			return result, err
		}
	}
	return result, sharded.ErrConflict
}

// attempts turns a request's conditions into the store's, to be tried in order. The store compares one revision
// at a time. A key's revision only grows, so ascending attempts equal one comparison with the whole list.
func (s call) attempts(ctx context.Context, r *http.Request) (attempts [][]sharded.WriteOption, _ error) {
	match, matchErr := parseCondition(r, "If-Match")
	none, noneErr := parseCondition(r, "If-None-Match")
	switch err := cmp.Or(matchErr, noneErr); {
	case err != nil:
		return nil, err
	case match.given && none.star:
		return nil, nil
	case none.star:
		return [][]sharded.WriteOption{{sharded.IfRevision(0)}}, nil
	case match.given && !match.star:
		for _, revision := range slices.DeleteFunc(match.revisions, none.matches) {
			attempts = append(attempts, []sharded.WriteOption{sharded.IfRevision(revision)})
		}
		return attempts, nil
	case none.given: // a read decides, because a key never returns to an ETag that a client has seen
		e, _, err := s.store.Get(ctx, keyOf(r), copycat.Linearizable)
		if !errors.Is(err, sharded.ErrNotFound) && (err != nil || none.matches(e.Revision)) {
			return nil, err
		}
	}
	if match.star {
		return [][]sharded.WriteOption{{sharded.IfExists()}}, nil
	}
	return [][]sharded.WriteOption{nil}, nil
}
