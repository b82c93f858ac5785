package backup

import (
	"context"
	"errors"
	"fmt"
)

// reportUnreadable calls Capture.Unreadable if err comes from reading a local file. It returns ErrChanged if
// that callback asks for a new capture. Otherwise it returns err.
func (s *shipment) reportUnreadable(ctx context.Context, err error) error {
	if err == nil || s.Unreadable == nil || ctx.Err() != nil {
		return err
	}
	var inFile folderError
	if inPiece := new(pieceError); !errors.As(err, &inFile) && errors.As(err, &inPiece) {
		for it := range s.all {
			if &it.reader == inPiece.from {
				inFile = folderError{it.folder.Path, inPiece.error}
			}
		}
	}
	if inFile.error != nil && s.Unreadable(inFile.dir, inFile.error) {
		return fmt.Errorf("%w: %v", ErrChanged, err)
	}
	return err
}
