package nodeconfig

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/copycat-replication/copycat/internal/text/usertext"
)

var errEncodedTwice = errors.New("the cluster key was encoded twice: it decodes to the text of a key, so give that text instead")

// DecodeClusterKey implements copycat.ParseClusterKey.
func DecodeClusterKey(text string) ([]byte, error) {
	lines, err := keyLines(text)
	if err != nil {
		return nil, err
	}
	key, err := decodeKey(strings.Join(lines, "\n"))
	if err != nil && !usertext.IsAmbiguous(err) && len(lines) > 1 && isKey(lines[0]) {
		return nil, fmt.Errorf("the cluster key has %d lines: put one key on one line, and any others among the other cluster keys", len(lines))
	}
	return key, err
}

// DecodeClusterKeys reads keys that commas or white space separate. last is the text of the last one.
func DecodeClusterKeys(text string) (keys [][]byte, last string, _ error) {
	lines, err := keyLines(text)
	if err != nil {
		return nil, "", err
	}
	for i, field := range strings.Fields(strings.ReplaceAll(strings.Join(lines, " "), ",", " ")) {
		key, err := decodeKey(field)
		if errors.Is(err, errEncodedTwice) {
			return nil, "", fmt.Errorf("number %d: %w", i+1, err)
		}
		if err != nil {
			return nil, "", fmt.Errorf("number %d: %w; a key must be on one line", i+1, err)
		}
		keys, last = append(keys, key), field
	}
	return keys, last, nil
}

func keyLines(text string) (texts []string, _ error) {
	lines, err := usertext.KeyLines(text)
	for _, line := range lines {
		if line.Text != "" {
			texts = append(texts, line.Text)
		}
	}
	if slices.ContainsFunc(texts, func(t string) bool { return strings.ContainsRune(t, utf8.RuneError) }) {
		return nil, errors.New("the cluster key is binary: encode it as hex or base64")
	}
	return texts, err
}

func isKey(text string) bool {
	_, err := decodeKey(text)
	return err == nil
}

// isEncodedKey reports whether bytes that are no key are the text of one or more keys.
func isEncodedKey(data []byte) bool {
	if isClusterKey(data) {
		return false
	}
	keys, _, _ := DecodeClusterKeys(string(data))
	return len(keys) > 0
}

// sizeFault says what is wrong with a key of a Config that has another size than a cluster key.
func sizeFault(key []byte) string {
	fault := fmt.Sprintf("has %d bytes, not 16, 24 or 32", len(key))
	if isEncodedKey(key) {
		fault += ": it is still encoded as text, so decode it with ParseClusterKey"
	}
	return fault
}

// decodeKey reads hex or base64, either of which may be wrapped. Hex digits are valid base64 too, so those that are
// wrapped or odd in number may have two readings.
func decodeKey(text string) ([]byte, error) {
	text = usertext.Unquote(text)
	digits := strings.ReplaceAll(text, "\n", "")
	fromBase64, err := base64.RawStdEncoding.DecodeString(strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(digits, "=")))
	key, hexErr := hex.DecodeString(digits)
	switch isHex := hexErr == nil || errors.Is(hexErr, hex.ErrLength); {
	case isHex && (hexErr != nil || digits != text) && err == nil && isClusterKey(fromBase64):
		return nil, usertext.Ambiguous("the cluster key is hex that is wrapped or cut off, and is also valid as base64: " +
			"put all its digits on one line, or, to keep the key of a running cluster, append = to them")
	case hexErr == nil && digits != text && isKey(text[:strings.IndexByte(text, '\n')]):
		return nil, errors.New("it may be several keys")
	case hexErr != nil && isHex:
		return nil, fmt.Errorf("the cluster key has %d hex digits, not 32, 48 or 64", len(digits))
	case hexErr != nil && err != nil:
		return nil, errors.New("the cluster key is neither hex nor base64")
	case hexErr != nil:
		key = fromBase64
	}
	if isEncodedKey(key) {
		return nil, errEncodedTwice
	}
	if !isClusterKey(key) {
		return nil, fmt.Errorf("the cluster key has %d bytes, not 16, 24 or 32", len(key))
	}
	return key, nil
}
