// Command pack puts builds of logtool into Python wheels, npm packages and jars, one for each platform.
// It needs neither Python nor Node. Run it in the root of the repository:
//
//	go run ./packages/pack DIST LOGTOOL...
//
// It writes to DIST/wheels and DIST/npm. If DIST/jvm/classes has the compiled Java classes, it also writes
// the Maven repository DIST/maven. It prints each file's checksum as sha256sum does.
// The same programs and classes give the same bytes.
package main

import (
	"crypto/sha256"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// A platform has the names by which pip, npm and the Java class Logtool choose a package.
type platform struct {
	wheelTags  []string
	os, cpu    string // Node's process.platform and process.arch
	classifier string // of the jar
}

// platforms has the targets of .goreleaser.yaml. A static program runs with any C library, so one
// wheel has the tags of both glibc and musl. Go 1.26 needs macOS 12.
var platforms = map[string]platform{
	"linux/amd64":   {[]string{"manylinux2014_x86_64", "manylinux_2_17_x86_64", "musllinux_1_1_x86_64", "musllinux_1_2_x86_64"}, "linux", "x64", "linux-x86_64"},
	"linux/arm64":   {[]string{"manylinux2014_aarch64", "manylinux_2_17_aarch64", "musllinux_1_1_aarch64", "musllinux_1_2_aarch64"}, "linux", "arm64", "linux-aarch_64"},
	"darwin/amd64":  {[]string{"macosx_12_0_x86_64"}, "darwin", "x64", "osx-x86_64"},
	"darwin/arm64":  {[]string{"macosx_12_0_arm64"}, "darwin", "arm64", "osx-aarch_64"},
	"windows/amd64": {[]string{"win_amd64"}, "win32", "x64", "windows-x86_64"},
	"windows/arm64": {[]string{"win_arm64"}, "win32", "arm64", "windows-aarch_64"},
}

// A build is logtool for one platform.
type build struct {
	platform
	program []byte
}

func (b build) file(dir string) file {
	if b.os == "win32" {
		return file{dir + "logtool.exe", b.program, 0o755}
	}
	return file{dir + "logtool", b.program, 0o755}
}

// A file is a member of an archive, or an archive itself.
type file struct {
	name string
	data []byte
	mode fs.FileMode
}

// modified is the time of every member of an archive.
var modified = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "pack:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errors.New("usage: pack DIST LOGTOOL [LOGTOOL...]")
	}
	var builds []build
	for _, path := range args[1:] {
		b, err := readBuild(path)
		if err != nil {
			return err
		}
		builds = append(builds, b)
	}
	archives, err := pack(os.DirFS("."), builds)
	if err != nil {
		return err
	}
	classes := os.DirFS(filepath.Join(args[0], "jvm", "classes"))
	if _, err := fs.Stat(classes, "."); !errors.Is(err, fs.ErrNotExist) {
		jars, err := mavenRepository(os.DirFS("."), classes, builds)
		if err != nil {
			return err
		}
		archives = append(archives, jars...)
	}
	return write(args[0], archives, os.Stdout)
}

// readBuild learns the platform from the program itself.
func readBuild(path string) (build, error) {
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		return build{}, err
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	p, err := platformOf(settings)
	if err != nil {
		return build{}, fmt.Errorf("%s: %w", path, err)
	}
	program, err := os.ReadFile(path)
	return build{p, program}, err
}

func platformOf(settings map[string]string) (platform, error) {
	target := settings["GOOS"] + "/" + settings["GOARCH"]
	p, known := platforms[target]
	switch {
	case !known:
		return p, fmt.Errorf("there is no package for %s", target)
	case settings["CGO_ENABLED"] != "0":
		return p, errors.New("the program may need this machine's C library; build it with CGO_ENABLED=0")
	}
	return p, nil
}

// pack returns the archives for the builds. source is the root of the repository.
func pack(source fs.FS, builds []build) ([]file, error) {
	main, err := npmMain(source, builds)
	if err != nil {
		return nil, err
	}
	archives := []file{main}
	for _, b := range builds {
		for _, archive := range []func(fs.FS, build) (file, error){wheel, npmPlatform} {
			f, err := archive(source, b)
			if err != nil {
				return nil, err
			}
			archives = append(archives, f)
		}
	}
	return archives, nil
}

// collect reads the files that match the patterns, and names each one dir + its base name.
func collect(source fs.FS, dir string, patterns ...string) ([]file, error) {
	var files []file
	for _, pattern := range patterns {
		names, _ := fs.Glob(source, pattern) // the patterns are constants
		if len(names) == 0 {
			return nil, fmt.Errorf("%s is missing; run pack in the root of the repository", pattern)
		}
		for _, name := range names {
			data, err := fs.ReadFile(source, name)
			if err != nil {
				return nil, err
			}
			files = append(files, file{dir + filepath.Base(name), data, 0o644})
		}
	}
	return files, nil
}

func write(dist string, archives []file, checksums io.Writer) error {
	for _, a := range archives {
		path := filepath.Join(dist, a.name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, a.data, a.mode)); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(checksums, "%x  %s\n", sha256.Sum256(a.data), a.name); err != nil {
			return err
		}
	}
	return nil
}
