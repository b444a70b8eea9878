package keys

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
)

func TestKeyringThatWasEncodedTwice(t *testing.T) {
	text := []byte("1 " + strings.Repeat("f1", SecretBytes) + "\n")
	for encoded, twice := range map[string]bool{
		base64.StdEncoding.EncodeToString(text): true, hex.EncodeToString(text): true, hex.EncodeToString(text[:40]): false,
	} {
		if _, err := Parse(encoded); !errors.Is(err, ErrInvalid) || strings.Contains(err.Error(), "encoded twice") != twice {
			t.Errorf("%s: %v", encoded, err)
		}
	}
}
