// Package scale tests, in virtual time, that the cost of an event follows neither the number of idle structures nor
// the number of dead or lossy peers, and that an overload ends with its cause. Its tests count the allocations of the
// process, so none runs in parallel.
package scale
