// Package release identifies this build, for the CLI and the metrics.
package release

// Number is the release number. It ends in -dev between two releases.
const Number = "0.16-dev"
