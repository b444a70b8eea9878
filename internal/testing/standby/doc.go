// Package standby tests two sites on whole clusters in virtual time: that the standby site has what a promotion
// needs, the promotion itself, and the return of the lost site.
package standby
