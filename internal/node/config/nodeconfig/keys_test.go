package nodeconfig

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
)

func TestKeyThatWasEncodedTwice(t *testing.T) {
	key := []byte(strings.Repeat("\xf1", 32))
	encoders := []func([]byte) string{hex.EncodeToString, base64.StdEncoding.EncodeToString}
	for _, inner := range encoders {
		text := []byte(inner(key) + "\n")
		for _, outer := range encoders {
			_, one := DecodeClusterKey(outer(text))
			_, _, several := DecodeClusterKeys(inner(key) + "," + outer(text))
			if !errors.Is(one, errEncodedTwice) || !errors.Is(several, errEncodedTwice) {
				t.Errorf("%s: %v; %v", outer(text), one, several)
			}
		}
		if fault := sizeFault(text); !strings.Contains(fault, "ParseClusterKey") {
			t.Errorf("%s in a Config %s", text, fault)
		}
	}
	wrapped := base64.StdEncoding.EncodeToString([]byte(hex.EncodeToString(key) + "\n"))
	if _, err := DecodeClusterKey(wrapped[:76] + "\n" + wrapped[76:] + "\n"); !errors.Is(err, errEncodedTwice) {
		t.Errorf("the output of base64: %v", err)
	}
	if _, err := DecodeClusterKey(hex.EncodeToString(append(key, key...))); err == nil || errors.Is(err, errEncodedTwice) {
		t.Errorf("a key that is too long: %v", err)
	}
	// A running cluster may use the text of a short key as its key.
	if got, err := DecodeClusterKey(base64.StdEncoding.EncodeToString([]byte(hex.EncodeToString(key[:16])))); len(got) != 32 {
		t.Error(err)
	}
}
