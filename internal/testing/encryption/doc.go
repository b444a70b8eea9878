// Package encryption tests encrypted structures on real nodes, and searches their files, logs and traffic for
// plaintext.
package encryption
