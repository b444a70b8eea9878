package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const bom = "\ufeff"

func (l Limits) checkKey(key string) error {
	switch n := utf8.RuneCountInString(key); {
	case n == 0:
		return invalid("the key is empty")
	case !utf8.ValidString(key):
		return invalid("the key is not valid UTF-8")
	case n > l.KeyChars:
		return invalid(fmt.Sprintf("the key is too long: %d characters, at most %d", n, l.KeyChars))
	}
	return nil
}

func tooLarge(what string, limit int) error {
	return refuse(http.StatusRequestEntityTooLarge, fmt.Sprintf("the %s is too large: at most %d bytes", what, limit))
}

// readJSON returns a body that is one JSON value, without the white space between its tokens.
// A BOM and a final line break do not count towards the limit.
func readJSON(r *http.Request, what string, limit int) ([]byte, error) {
	most := limit + len(bom+"\r\n")
	if r.ContentLength > int64(most) {
		return nil, tooLarge(what, limit)
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, int64(most)+1))
	text := bytes.TrimRight(bytes.TrimPrefix(body, []byte(bom)), "\r\n")
	switch start := string(text[:min(2, len(text))]); {
	case err != nil:
		return nil, invalid("cannot read the body: " + err.Error())
	case len(body) > most || len(text) > limit:
		return nil, tooLarge(what, limit)
	case len(text) == 0:
		return nil, invalid("the body is empty; send a JSON " + what)
	case start == "\xff\xfe" || start == "\xfe\xff" || strings.Contains(start, "\x00"):
		return nil, invalid("the body looks like UTF-16 or UTF-32; send JSON as UTF-8")
	case !utf8.Valid(text):
		return nil, invalid("the body is not valid UTF-8, which JSON requires")
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, text); err != nil {
		return nil, invalid(fmt.Sprintf("the %s is invalid JSON: %v", what, err))
	}
	return compact.Bytes(), nil
}

// exactString refuses unpaired surrogates. encoding/json would replace each with U+FFFD, and so merge distinct keys.
type exactString string

// escapes matches a surrogate pair, an unpaired surrogate (the submatch), or the start of any other escape.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f]..)|\\.`)

func (s *exactString) UnmarshalJSON(text []byte) error {
	for _, match := range escapes.FindAllSubmatch(text, -1) {
		if match[1] != nil {
			return fmt.Errorf("a key contains the unpaired surrogate %s", match[1])
		}
	}
	return json.Unmarshal(text, (*string)(s))
}

func parseTTL(text string) (sharded.WriteOption, error) {
	ttl, err := time.ParseDuration(text)
	if err != nil || ttl <= 0 {
		return nil, invalid(fmt.Sprintf("ttl %q is not a positive duration such as 2s or 1h30m", text))
	}
	return sharded.WithTTL(ttl), nil
}

func readLevel(r *http.Request) (copycat.ReadLevel, error) {
	text := r.Form.Get("consistency")
	switch strings.ToLower(text) {
	case "", "linearizable":
		return copycat.Linearizable, nil
	case "bounded":
		return copycat.BoundedStaleness(time.Second), nil
	case "local", "stale":
		return copycat.LocalRead, nil
	}
	if d, err := time.ParseDuration(text); err == nil && d > 0 {
		return copycat.BoundedStaleness(d), nil
	}
	return copycat.Linearizable, invalid(fmt.Sprintf("consistency %q is not linearizable, bounded, local, or a staleness bound such as 500ms", text))
}

func number(r *http.Request, name string, most int) (int, error) {
	n, err := strconv.Atoi(r.Form.Get(name))
	if err != nil || n < 1 || n > most {
		return 0, invalid(fmt.Sprintf("%s %q is not a number from 1 to %d", name, r.Form.Get(name), most))
	}
	return n, nil
}
