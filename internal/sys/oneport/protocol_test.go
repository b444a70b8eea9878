package oneport

import "testing"

func TestDescribe(t *testing.T) {
	for first, want := range map[string]string{
		"GET /healthz":           "HTTP",
		"HTTP/1.1 400":           "HTTP",
		"PRI * HTTP/2.0":         "HTTP/2",
		"PROXY TCP4":             "a balancer's PROXY protocol header",
		"\r\n\r\n\x00\r\nQUIT\n": "a balancer's PROXY protocol header",
		"\x16\x03\x01":           "TLS",
		"\xf4\x07copycat":        "CopyCat's gossip",
		"\x1b[2Jtext":            "the bytes 1b5b324a",
	} {
		if got := Describe([]byte(first)); got != want {
			t.Errorf("%q: got %q, want %q", first, got, want)
		}
	}
}
