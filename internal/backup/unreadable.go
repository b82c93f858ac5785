package backup

import (
	"context"
	"errors"
	"fmt"
)

// reportUnreadable passes the error of a local file to Capture.Unreadable. It returns ErrChanged if the source
// wants a new capture, and otherwise err.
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
