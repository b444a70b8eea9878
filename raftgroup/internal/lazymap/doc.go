// Package lazymap writes to maps that stay nil until their first entry.
package lazymap
