// Package pki creates a cluster's certificate authority and node certificates, for copycat certs.
//
//	DIR/ca.crt, DIR/ca.key                 the authority
//	DIR/NAME/{tls.crt,tls.key,ca.crt}      what one node needs, as -tls-dir reads it
//
// It never replaces a file.
package pki
