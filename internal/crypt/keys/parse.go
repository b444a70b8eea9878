package keys

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// maxKeys bounds a keyring file. Adding a key compares it with all others.
const maxKeys = 10_000

// Comments that may be meant to stage a key, and those among them that are not.
var (
	saysStaged = regexp.MustCompile(`(?i)\bstaged\b`)
	saysActive = regexp.MustCompile(`(?i)\b(not|was|longer)\s+staged\b`)
)

// Parse implements api.ParseKeyring. Its errors quote nothing, since any part of a bad line may be a secret.
func Parse(text string) (*Ring, error) {
	lines, err := usertext.KeyLines(text)
	if err != nil {
		return nil, fmt.Errorf("keyring: %w: %w", ErrInvalid, err)
	}
	r := new(Ring)
	var primary, active uint32
	var force bool
	var doubtful int // the line of the primary key, if a comment says that it is staged
	for i, line := range lines {
		if line.Text == "" {
			continue
		}
		id, word, err := r.addLine(strings.Fields(line.Text))
		if err != nil && isEncodedTwice(text) {
			return nil, fmt.Errorf("%w: the keyring was encoded twice: it decodes to the text of a keyring, so give that text instead", ErrInvalid)
		}
		if err != nil {
			return nil, fmt.Errorf("keyring, line %d: %w", line.Number, err)
		}
		if word == "staged" {
			continue
		}
		if active++; id > primary {
			primary, force, doubtful = id, word == "force", 0
			above := i > 0 && lines[i-1].Text == "" && strings.EqualFold(strings.Trim(lines[i-1].Comment, ":# "), "staged")
			if above || saysStaged.MatchString(line.Comment) && !saysActive.MatchString(line.Comment) {
				doubtful = line.Number
			}
		}
	}
	switch {
	case len(r.secrets) == 0:
		return nil, fmt.Errorf("%w: the keyring is empty", ErrInvalid)
	case primary == 0:
		return nil, fmt.Errorf("%w: the keyring needs a key that is not staged", ErrInvalid)
	case doubtful != 0 && active > 1:
		return nil, fmt.Errorf(`keyring, line %d: %w: "staged" is only a comment, so key %d would become the primary key: `+
			`write the word after the secret without #, or remove it to rotate`, doubtful, ErrInvalid, primary)
	case force:
		return r, r.Force(primary)
	}
	return r, r.Use(primary)
}

// isEncodedTwice reports whether text is a keyring in hex or base64, as a secret store may hand it out.
func isEncodedTwice(text string) bool {
	digits := strings.Join(strings.Fields(text), "")
	inner, err := hex.DecodeString(digits)
	if err != nil {
		inner, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(digits, "="))
	}
	if err == nil {
		_, err = Parse(string(inner))
	}
	return err == nil
}

// addLine returns the word after the secret, if there is one.
func (r *Ring) addLine(fields []string) (id uint32, word string, _ error) {
	if len(r.secrets) == maxKeys {
		return 0, "", fmt.Errorf("%w: more than %d keys", ErrInvalid, maxKeys)
	}
	if len(fields) == 1 {
		fields = []string{"1", fields[0]}
	}
	number, numberErr := strconv.ParseUint(strings.TrimSuffix(fields[0], ":"), 10, 32)
	bytes, hexErr := hex.DecodeString(usertext.Unquote(fields[1]))
	word = strings.ToLower(strings.Join(fields[2:], " "))
	if numberErr != nil || hexErr != nil || len(bytes) != SecretBytes || word != "" && word != "staged" && word != "force" {
		return 0, "", fmt.Errorf(`%w: want an ID, %d hex digits and optionally "staged" or "force", all on one line`, ErrInvalid, 2*SecretBytes)
	}
	return uint32(number), word, r.Add(uint32(number), bytes)
}
