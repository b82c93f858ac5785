//go:build race

package crashfs

const raceDetector = true
