// Package resume lets a recovery start within a segment, so that the recovery time does not grow with
// the segment size. A writer saves a Point after every few megabytes. docs/reference/format/resume-points.md
// describes the file format, and says when a point is trusted.
//
// A point is only an optimization. Without a point, recovery reads from the start of the segment.
package resume
