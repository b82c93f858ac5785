package main

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/version"
)

const (
	distInfo = "seglog-" + version.Number + ".dist-info/"

	metadata = `Metadata-Version: 2.1
Name: seglog
Version: ` + version.Number + `
Summary: A Kafka broker for tests, without a JVM or a container
License: Apache-2.0
Classifier: Framework :: Pytest
Classifier: Typing :: Typed
Requires-Python: >=3.10
`
	entryPoints = "[console_scripts]\nlogtool = seglog.__main__:main\n\n[pytest11]\nseglog = seglog.pytest_plugin\n"
)

// wheel returns the wheel for a build, in Python's "binary distribution format".
func wheel(source fs.FS, b build) (file, error) {
	module, noModule := collect(source, "seglog/", "packages/python/seglog/*.py", "packages/python/seglog/py.typed")
	license, noLicense := collect(source, distInfo, "LICENSE")
	if err := errors.Join(noModule, noLicense); err != nil {
		return file{}, err
	}
	about := "Wheel-Version: 1.0\nGenerator: seglog\nRoot-Is-Purelib: false\n"
	for _, tag := range b.wheelTags {
		about += "Tag: py3-none-" + tag + "\n"
	}
	files := slices.Concat(module, []file{b.file("seglog/bin/")}, license, []file{
		{distInfo + "METADATA", []byte(metadata), 0o644},
		{distInfo + "WHEEL", []byte(about), 0o644},
		{distInfo + "entry_points.txt", []byte(entryPoints), 0o644},
	})
	var record []byte
	for _, f := range files {
		sum := sha256.Sum256(f.data)
		record = fmt.Appendf(record, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f.data))
	}
	data, err := zipped(append(files, file{distInfo + "RECORD", append(record, distInfo+"RECORD,,\n"...), 0o644}))
	return file{fmt.Sprintf("wheels/seglog-%s-py3-none-%s.whl", version.Number, strings.Join(b.wheelTags, ".")), data, 0o644}, err
}
