package main

import (
	"archive/zip"
	"bytes"
	"compress/flate"
	"errors"
	"hash/crc32"
)

// zipped returns a ZIP archive with each member's sizes and checksum in its header. zip.Writer.CreateHeader
// would put them after the data, in a data descriptor, and PyPI refuses wheels that have those.
func zipped(files []file) ([]byte, error) {
	const deflateVersion = 20 // ZIP 2.0

	var out, compressed bytes.Buffer
	archive := zip.NewWriter(&out)
	deflater, _ := flate.NewWriter(nil, flate.DefaultCompression) // the level is valid
	for _, f := range files {
		compressed.Reset()
		deflater.Reset(&compressed)
		_, err := deflater.Write(f.data)
		if err := errors.Join(err, deflater.Close()); err != nil {
			return nil, err
		}
		header := &zip.FileHeader{
			Name: f.name, Method: zip.Deflate, CreatorVersion: deflateVersion, ReaderVersion: deflateVersion,
			CRC32: crc32.ChecksumIEEE(f.data), CompressedSize64: uint64(compressed.Len()), UncompressedSize64: uint64(len(f.data)),
		}
		//lint:ignore SA1019 CreateRaw does not read the field Modified
		header.SetModTime(modified)
		header.SetMode(f.mode)
		w, err := archive.CreateRaw(header)
		if err == nil {
			_, err = compressed.WriteTo(w)
		}
		if err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return out.Bytes(), err
}
