// Package hooks gives the engine private methods of public packages, which would otherwise have to become API.
// The package of each method sets its variable to the method expression. Package reading asserts the types when it
// is initialized. It also has a switch that only tests set.
package hooks

// Methods of record.Iterator and segment.Scanner.
var (
	IteratorFill any

	ScannerCount, ScannerCountHeld, ScannerRetain, ScannerRetains, ScannerEndRetain any
)

// Methods of seglog.Log, for its consumers. The packages that use them assert the types.
var LogLowerings, LogErasures, LogHasErased, LogDelayErasures any
