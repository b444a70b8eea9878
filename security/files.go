package security

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"reflect"
	"slices"
)

// Credentials are the fields ClusterKey, OtherClusterKeys and TLS of a node's configuration.
type Credentials struct {
	Key       []byte
	OtherKeys [][]byte
	TLS       *tls.Config
}

// Format implements fmt.Formatter. It prints no key.
func (c Credentials) Format(f fmt.State, _ rune) {
	_, _ = fmt.Fprintf(f, "{key of %d bytes, %d other keys, TLS %t}", len(c.Key), len(c.OtherKeys), c.TLS != nil)
}

// Files are the paths of credentials, like the flags of the same names. An empty path is not read.
type Files struct {
	ClusterKey       string // one key in hex or base64
	OtherClusterKeys string // any number of keys, separated by commas or white space
	TLSDir           string // has tls.crt, tls.key and ca.crt, for those of the next three that are empty
	TLSCert          string // PEM: the node's certificate, then any intermediates
	TLSKey           string // PEM
	TLSCA            string // PEM: one or more CAs
}

// Origin records the files from which credentials were read. It is immutable.
type Origin struct {
	files Files
	read  *Credentials   // a pointer, so that fmt prints no key
	roots *x509.CertPool // a copy, because the program may add to RootCAs
}

// NewOrigin records that c was read from files.
func NewOrigin(files Files, c Credentials) *Origin {
	c.TLS = c.TLS.Clone() // the program may assign to the fields of its own
	o := &Origin{files: files, read: &c}
	if c.TLS != nil && c.TLS.RootCAs != nil {
		o.roots = c.TLS.RootCAs.Clone()
	}
	return o
}

// Files returns the paths of those parts of c that the program has not changed or removed since they were
// read. A TLS configuration counts as unchanged while it has the same RootCAs and certificates. o may be nil.
func (o *Origin) Files(c Credentials) Files {
	if o == nil || o.read == nil {
		return Files{}
	}
	f := o.files
	if !bytes.Equal(c.Key, o.read.Key) {
		f.ClusterKey = ""
	}
	if len(c.Key) == 0 && len(o.read.Key) > 0 || !slices.EqualFunc(c.OtherKeys, o.read.OtherKeys, bytes.Equal) {
		f.OtherClusterKeys = ""
	}
	if !o.hasTLS(c.TLS) {
		f.TLSDir, f.TLSCert, f.TLSKey, f.TLSCA = "", "", "", ""
	}
	return f
}

// hasTLS reports whether the fields of c that a reload replaces are still those that were read.
func (o *Origin) hasTLS(c *tls.Config) bool {
	read := o.read.TLS
	return c != nil && read != nil && c.RootCAs == read.RootCAs && c.RootCAs.Equal(o.roots) && len(c.Certificates) == len(read.Certificates) &&
		sameCode(c.GetCertificate, read.GetCertificate) && sameCode(c.GetClientCertificate, read.GetClientCertificate)
}

func sameCode[Request any](a, b func(Request) (*tls.Certificate, error)) bool {
	return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer()
}
