//go:build !race

package largebuf

const raceDetector = false
