// Package boolean compares truth values, which package cmp cannot.
package boolean

// Compare orders false before true.
func Compare(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
