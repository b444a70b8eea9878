// Package wakeup wakes a goroutine through a channel of capacity 1.
package wakeup

// Send puts a token into c unless one is there, so it never blocks and notifications coalesce.
func Send(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
