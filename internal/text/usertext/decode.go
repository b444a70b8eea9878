// Package usertext reads text as people type and save it, and keeps the errors about it short.
package usertext

import (
	"bytes"
	"crypto/x509"
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"

	encoding "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// normal drops byte order marks, of which concatenated files have several, and undoes what editors and web pages do.
var normal = strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n", "\u00a0", " ")

// Decode returns a file's content as UTF-8 with line feeds. If it is no text, the error says what it is.
func Decode(content []byte) (string, error) {
	text, _, err := transform.Bytes(encoding.BOMOverride(transform.Nop), content) // Windows PowerShell's > writes UTF-16
	if what := Format(text); what != "" {
		return "", errors.New("the file is " + what)
	}
	if utf8.Valid(text) && bytes.ContainsRune(text, 0) { // other binary content gets its reader's advice
		return "", errors.New("the file has NUL characters, as UTF-32 or UTF-16 without a byte order mark does; save it as UTF-8")
	}
	return strings.TrimSuffix(normal.Replace(string(text)), "\x1a"), err // DOS tools end a file with Ctrl-Z
}

// formats are recognized by at most their first 8 bytes.
var formats = []struct{ magic, what string }{
	{"\x1f\x8b", "compressed with gzip; decompress it with gunzip"},
	{"\x28\xb5\x2f\xfd", "compressed with zstd; decompress it with unzstd"},
	{"\xfd7zXZ\x00", "compressed with xz; decompress it with unxz"},
	{"BZh91AY&", "compressed with bzip2; decompress it with bunzip2"},
	{"\x04\x22\x4d\x18", "compressed with lz4; decompress it with unlz4"},
	{"PK\x03\x04", "a ZIP archive or an office document"},
	{`{\rtf`, "rich text (RTF); save it as plain text"},
	{"age-encr", "encrypted with age; decrypt it first"},
	{"Salted__", "encrypted with openssl enc; decrypt it first"},
	{"$ANSIBLE", "encrypted with Ansible Vault; decrypt it first"},
	{"\x00GITCRYP", "encrypted with git-crypt; unlock the repository"},
	{"\xfe\xed\xfe\xed", "a Java keystore; export its content as PEM"},
	{"\x89CCBKUP\n", "a CopyCat backup"},
	{"\xff\xfe", "UTF-16 text, which Windows PowerShell's > makes of binary output"},
}

// Format completes "the file is" for content that must be converted before use, and says how. It returns "" if it
// does not recognize the content, of which the first 8 bytes suffice except for DER.
func Format(content []byte) string {
	for _, f := range formats {
		if bytes.HasPrefix(content, []byte(f.magic)) {
			return f.what
		}
	}
	if len(content) < 2 || content[0] != 0x30 { // an ASN.1 sequence
		return ""
	}
	switch {
	case parses(x509.ParseCertificates, content):
		return "a DER certificate; convert it to PEM with openssl x509 -inform DER"
	case parses(x509.ParsePKCS8PrivateKey, content), parses(x509.ParseECPrivateKey, content), parses(x509.ParsePKCS1PrivateKey, content):
		return "a DER private key; convert it to PEM with openssl pkey -inform DER"
	case content[1] >= 0x80 && content[1] <= 0x83:
		return "binary DER data such as PKCS #12; convert it to PEM, for example with openssl pkcs12 -noenc"
	}
	return ""
}

func parses[T any](parse func([]byte) (T, error), der []byte) bool {
	_, err := parse(der)
	return err == nil
}

// Line is a line of a key file or keyring.
type Line struct {
	Number        int
	Text, Comment string // before and after #, trimmed
}

// KeyLines splits the text of a key file or keyring. It drops invisible characters and Markdown fences.
func KeyLines(text string) (lines []Line, err error) {
	if text, err = Decode([]byte(text)); err != nil {
		return nil, err
	}
	if strings.Contains(text, "-----BEGIN") {
		return nil, errors.New("the text is PEM, as for TLS; copycat keygen writes a key")
	}
	text = strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, text)
	for i, line := range strings.Split(text, "\n") {
		line, comment, _ := strings.Cut(line, "#")
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "```") && line+comment != "" {
			lines = append(lines, Line{i + 1, line, strings.TrimSpace(comment)})
		}
	}
	return lines, nil
}
