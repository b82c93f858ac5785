package app

// cat prints these where its text is not the stored key or value, and append refuses them.
const (
	NullText      = "<null>"
	AbortedMark   = "[aborted] "
	OpenMark      = "[open transaction] "
	HexMark       = "[hex] "
	EscapedMark   = "[escaped] "
	UndecodedMark = "[undecoded: "
)
