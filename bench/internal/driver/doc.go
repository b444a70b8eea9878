// Package driver connects CopyCat to the load generator through the public API. It starts either
// a whole cluster in this process or one node of a cluster of processes. The modules in
// bench/peers do the same for other systems.
package driver
