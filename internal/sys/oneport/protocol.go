package oneport

import (
	"fmt"
	"strings"
)

// protocols are those that reach a node's port by mistake, with up to five of the bytes that they begin with.
var protocols = []struct {
	name       string
	beginnings []string
}{
	{"HTTP", []string{"GET ", "HEAD ", "POST ", "PUT ", "PATCH", "DELET", "OPTIO", "CONNE", "HTTP/"}},
	{"HTTP/2", []string{"PRI *"}},
	{"a balancer's PROXY protocol header", []string{"PROXY", "\r\n\r\n\x00"}},
	{"TLS", []string{"\x16\x03", "\x15\x03"}},
	{"SSH", []string{"SSH-"}},
	{"CopyCat's gossip", []string{"\xf4\x07cop"}},
	{"CopyCat's data protocol", []string{"CPYC"}},
}

// Describe names the protocol of a connection by its first bytes, for an error. Of an unknown one it shows four bytes.
func Describe(first []byte) string {
	for _, p := range protocols {
		for _, beginning := range p.beginnings {
			if strings.HasPrefix(string(first), beginning) {
				return p.name
			}
		}
	}
	return fmt.Sprintf("the bytes %.4x", first)
}
