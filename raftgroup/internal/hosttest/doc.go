// Package hosttest holds the tests of whole hosts: clusters of internal/testing/rig in virtual time.
// A file's name begins with the part of the engine that it exercises.
package hosttest
