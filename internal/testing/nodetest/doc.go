// Package nodetest holds the subscribers and probes that tests of real nodes share. It does not
// import the root package, so that the root's own tests can use it.
package nodetest
