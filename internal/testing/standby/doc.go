// Package standby tests, on whole clusters in virtual time, that the standby site has what a promotion needs.
package standby
