package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/seglog/seglog/internal/base/version"
)

// npmDir is the directory of all members of an npm package.
const npmDir = "package/"

// npmName is the name that packages/node/binary.js looks for.
func (p platform) npmName() string { return "@seglog/" + p.os + "-" + p.cpu }

// npmMain returns the package with the code. It depends only on the platforms that were built, so an
// installation from these files asks no registry for a name of ours.
func npmMain(source fs.FS, builds []build) (file, error) {
	files, noFiles := collect(source, npmDir, "packages/node/*.js", "packages/node/index.d.ts", "LICENSE")
	text, noManifest := fs.ReadFile(source, "packages/node/package.json")
	var manifest map[string]any
	if err := errors.Join(noFiles, noManifest); err != nil {
		return file{}, err
	}
	if err := json.Unmarshal(text, &manifest); err != nil {
		return file{}, fmt.Errorf("packages/node/package.json: %w", err)
	}
	optional := map[string]string{}
	for _, b := range builds {
		if optional[b.npmName()] != "" {
			return file{}, fmt.Errorf("two programs are for %s", b.npmName())
		}
		optional[b.npmName()] = version.Number
	}
	manifest["optionalDependencies"] = optional
	for i, f := range files {
		if bytes.HasPrefix(f.data, []byte("#!")) {
			files[i].mode = 0o755
		}
	}
	return npmPackage(manifest, files)
}

// npmPlatform returns the package that has only the program.
func npmPlatform(source fs.FS, b build) (file, error) {
	files, err := collect(source, npmDir, "LICENSE")
	if err != nil {
		return file{}, err
	}
	return npmPackage(map[string]any{
		"name":            b.npmName(),
		"description":     "The broker of the package seglog, for " + b.os + " on " + b.cpu,
		"license":         "Apache-2.0",
		"os":              []string{b.os},
		"cpu":             []string{b.cpu},
		"preferUnplugged": true, // Yarn would keep the program in a zip file
	}, append(files, b.file(npmDir)))
}

// npmPackage adds the manifest to the files, and names the archive as "npm pack" does.
func npmPackage(manifest map[string]any, files []file) (file, error) {
	manifest["version"] = version.Number
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(manifest); err != nil {
		return file{}, err
	}
	data, err := tarred(append([]file{{npmDir + "package.json", text.Bytes(), 0o644}}, files...))
	name := strings.NewReplacer("@", "", "/", "-").Replace(fmt.Sprint(manifest["name"]))
	return file{"npm/" + name + "-" + version.Number + ".tgz", data, 0o644}, err
}

func tarred(files []file) ([]byte, error) {
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	archive := tar.NewWriter(compressed)
	for _, f := range files {
		err := archive.WriteHeader(&tar.Header{Name: f.name, Mode: int64(f.mode), Size: int64(len(f.data)), ModTime: modified})
		if err == nil {
			_, err = archive.Write(f.data)
		}
		if err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), compressed.Close())
	return out.Bytes(), err
}
