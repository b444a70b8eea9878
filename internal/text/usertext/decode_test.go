package usertext

import (
	"strings"
	"testing"
)

func TestDecodeReadsTheEncodingsThatEditorsWrite(t *testing.T) {
	t.Parallel()
	for name, content := range map[string]string{
		"UTF-8":              "ü\r\n",
		"UTF-8 with a mark":  "\xef\xbb\xbfü\n",
		"UTF-16, low first":  "\xff\xfe\xfc\x00\r\x00\n\x00",
		"UTF-16, high first": "\xfe\xff\x00\xfc\x00\n",
	} {
		if text, err := Decode([]byte(content)); err != nil || text != "ü\n" {
			t.Errorf("%s: got %q, %v", name, text, err)
		}
	}
}

func TestDecodeRefusesTextThatItWouldMisread(t *testing.T) {
	t.Parallel()
	for name, content := range map[string]string{
		"UTF-16 without a mark, low first":  "a\x00b\x00",
		"UTF-16 without a mark, high first": "\x00a\x00b",
		"UTF-32":                            "\xff\xfe\x00\x00a\x00\x00\x00",
	} {
		if text, err := Decode([]byte(content)); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("%s: got %q, %v", name, text, err)
		}
	}
}
