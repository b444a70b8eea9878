// Package snapfiles moves snapshot files: [Store] writes, fetches and serves them within the node's
// bandwidth limit. [Files] records which files of a replica must be kept. A step may pin and unpin files;
// everything that waits for the disk runs outside it.
package snapfiles
