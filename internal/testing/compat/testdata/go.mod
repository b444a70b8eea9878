// This file keeps the releases' stored data out of the library's module zip, which every user downloads.
// Nothing is built here: generate copies the writers into a release's tree.
module github.com/copycat-replication/copycat/internal/testing/compat/testdata

go 1.27.0
