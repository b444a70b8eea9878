//go:build race

package largebuf

const raceDetector = true
