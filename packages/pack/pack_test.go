package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/version"
)

// packAll packs a stand-in for each platform's program: the name of its target.
func packAll(t *testing.T) map[string][]byte {
	var builds []build
	for target, p := range platforms {
		builds = append(builds, build{p, []byte(target)})
	}
	archives, err := pack(os.DirFS("../.."), builds)
	require.NoError(t, err)
	classes := fstest.MapFS{}
	for _, dir := range []string{"", "/junit", "/spring"} {
		classes[javaRoot+dir+"/A.class"] = &fstest.MapFile{}
	}
	slices.SortFunc(builds, func(a, b build) int { return strings.Compare(a.classifier, b.classifier) })
	jars, err := mavenRepository(os.DirFS("../.."), classes, builds)
	require.NoError(t, err)
	archives = append(archives, jars...)
	byName := map[string][]byte{}
	for _, a := range archives {
		byName[a.name] = a.data
	}
	return byName
}

func unzip(t *testing.T, data []byte) map[string]file {
	archive, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	require.NoError(t, err)
	files := map[string]file{}
	for _, f := range archive.File {
		require.Zero(t, f.Flags&8, "%s has a data descriptor", f.Name)
		r, err := f.Open()
		require.NoError(t, err)
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		files[f.Name] = file{f.Name, content, f.Mode()}
	}
	return files
}

type manifest struct {
	Name, Version        string
	OS, CPU              []string
	OptionalDependencies map[string]string
	Scripts              map[string]string
}

func untar(t *testing.T, data []byte) (files map[string]file, m manifest) {
	plain, err := gzip.NewReader(bytes.NewReader(data))
	require.NoError(t, err)
	files = map[string]file{}
	for archive := tar.NewReader(plain); ; {
		h, err := archive.Next()
		if err == io.EOF {
			require.NoError(t, json.Unmarshal(files["package/package.json"].data, &m))
			return files, m
		}
		require.NoError(t, err)
		content, err := io.ReadAll(archive)
		require.NoError(t, err)
		files[h.Name] = file{h.Name, content, h.FileInfo().Mode()}
	}
}

func TestEachPlatformGetsItsProgram(t *testing.T) {
	archives, optional := packAll(t), map[string]string{}
	require.Len(t, archives, 13+2*21) // Maven has 6 POMs and 15 jars, each with a checksum
	for _, want := range []struct{ target, tags, os, cpu, program string }{
		{"linux/amd64", "manylinux2014_x86_64.manylinux_2_17_x86_64.musllinux_1_1_x86_64.musllinux_1_2_x86_64", "linux", "x64", "logtool"},
		{"linux/arm64", "manylinux2014_aarch64.manylinux_2_17_aarch64.musllinux_1_1_aarch64.musllinux_1_2_aarch64", "linux", "arm64", "logtool"},
		{"darwin/amd64", "macosx_12_0_x86_64", "darwin", "x64", "logtool"},
		{"darwin/arm64", "macosx_12_0_arm64", "darwin", "arm64", "logtool"},
		{"windows/amd64", "win_amd64", "win32", "x64", "logtool.exe"},
		{"windows/arm64", "win_arm64", "win32", "arm64", "logtool.exe"},
	} {
		files := unzip(t, archives[fmt.Sprintf("wheels/seglog-%s-py3-none-%s.whl", version.Number, want.tags)])
		path := "seglog/bin/" + want.program
		require.Equal(t, file{path, []byte(want.target), 0o755}, files[path])
		requireRecorded(t, files)

		files, m := untar(t, archives[fmt.Sprintf("npm/seglog-%s-%s-%s.tgz", want.os, want.cpu, version.Number)])
		path = "package/" + want.program
		require.Equal(t, file{path, []byte(want.target), 0o755}, files[path])
		require.Equal(t, manifest{Name: "@seglog/" + want.os + "-" + want.cpu, Version: version.Number, OS: []string{want.os}, CPU: []string{want.cpu}}, m)
		optional[m.Name] = m.Version
	}
	files, m := untar(t, archives["npm/seglog-"+version.Number+".tgz"])
	require.Equal(t, manifest{Name: "seglog", Version: version.Number, OptionalDependencies: optional}, m)
	require.Equal(t, []string{"package/LICENSE", "package/binary.js", "package/broker.js", "package/index.d.ts", "package/logtool.js", "package/package.json"},
		slices.Sorted(maps.Keys(files)))
}

func TestTheJarsDivideTheClassesAndPrograms(t *testing.T) {
	archives := packAll(t)
	of := func(artifact, suffix string) []byte { return archives[mavenFile(artifact, suffix, nil)[0].name] }
	dependencies := func(artifact string) (all []string) {
		var pom struct {
			All []struct {
				Name       string `xml:"artifactId"`
				Classifier string `xml:"classifier"`
			} `xml:"dependencies>dependency"`
		}
		require.NoError(t, xml.Unmarshal(of(artifact, ".pom"), &pom))
		for _, d := range pom.All {
			all = append(all, cmp.Or(d.Classifier, d.Name))
		}
		return all
	}
	require.Empty(t, dependencies("seglog-core"))
	require.Equal(t, []string{"META-INF/LICENSE", "META-INF/MANIFEST.MF", "io/github/seglog/A.class"},
		slices.Sorted(maps.Keys(unzip(t, of("seglog-core", ".jar")))))
	require.Equal(t, []string{"seglog-core", "linux-aarch_64", "linux-x86_64", "osx-aarch_64", "osx-x86_64", "windows-aarch_64", "windows-x86_64"},
		dependencies("seglog"))

	files := unzip(t, of("seglog-logtool", "-windows-aarch_64.jar"))
	const program = "io/github/seglog/bin/windows-aarch_64/logtool.exe"
	require.Equal(t, "windows/arm64", string(files[program].data))
	require.Equal(t, fmt.Sprintf("%x 13", sha256.Sum256([]byte("windows/arm64"))), string(files[program+".id"].data))
}

// requireRecorded checks a wheel's list of its files, which pip does not check.
func requireRecorded(t *testing.T, files map[string]file) {
	want := [][]string{{distInfo + "RECORD", "", ""}}
	for name, f := range files {
		if sum := sha256.Sum256(f.data); name != distInfo+"RECORD" {
			want = append(want, []string{name, "sha256=" + base64.RawURLEncoding.EncodeToString(sum[:]), fmt.Sprint(len(f.data))})
		}
	}
	got, err := csv.NewReader(bytes.NewReader(files[distInfo+"RECORD"].data)).ReadAll()
	require.NoError(t, err)
	require.ElementsMatch(t, want, got)
}

func TestTheSameProgramsGiveTheSameBytes(t *testing.T) {
	first, second := packAll(t), packAll(t)
	require.True(t, maps.EqualFunc(first, second, bytes.Equal))
}

func TestWhatCannotBePackedIsRefused(t *testing.T) {
	_, err := platformOf(map[string]string{"GOOS": "linux", "GOARCH": "amd64", "CGO_ENABLED": "1"})
	require.ErrorContains(t, err, "CGO_ENABLED=0")
	_, err = platformOf(map[string]string{"GOOS": "freebsd", "GOARCH": "amd64", "CGO_ENABLED": "0"})
	require.ErrorContains(t, err, "no package for freebsd/amd64")
	require.ErrorContains(t, run([]string{t.TempDir(), "main.go"}), "main.go")

	linux := build{platform: platforms["linux/amd64"]}
	_, err = pack(os.DirFS("../.."), []build{linux, linux})
	require.ErrorContains(t, err, "two programs")
	_, err = pack(fstest.MapFS{}, []build{linux})
	require.ErrorContains(t, err, "root of the repository")
}
