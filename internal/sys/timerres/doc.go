// Package timerres lets Go's timers fire in less than a millisecond.
//
// On Linux, an idle Go runtime waits for its next timer in epoll_wait, whose timeout is in whole milliseconds. It
// checks its timers whenever that call returns. A [Waker] makes it return on time, through a timerfd that
// nobody reads. Other systems need no help.
package timerres
