package main

import (
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"text/template"

	"github.com/seglog/seglog/internal/base/version"
)

const (
	// javaRoot is the directory of the Java package io.github.seglog, and of the Maven group of that name.
	javaRoot    = "io/github/seglog"
	javaSources = "packages/jvm/src/main/java/"
)

// An artifact is a jar with a POM. packages/jvm/artifacts.xml has the POMs.
type artifact struct {
	name        string
	javaPackage string // the directory of its classes. Without one, the artifact only brings dependencies.
	resources   string // a directory of further files
}

var artifacts = []artifact{
	{name: "seglog-core", javaPackage: javaRoot},
	{name: "seglog"},
	{name: "seglog-junit", javaPackage: javaRoot + "/junit"},
	{name: "seglog-spring", javaPackage: javaRoot + "/spring", resources: "META-INF"},
	{name: "seglog-spring-boot"},
	{name: programArtifact},
}

// programArtifact has a further jar for each platform, with the platform as its classifier.
const programArtifact = "seglog-logtool"

// mavenRepository returns the files of a Maven repository. The artifact seglog depends only on the
// platforms that were built.
func mavenRepository(source, classes fs.FS, builds []build) (repository []file, err error) {
	poms, err := template.ParseFS(source, "packages/jvm/artifacts.xml")
	if err != nil {
		return nil, err
	}
	var classifiers []string
	for _, b := range builds {
		classifiers = append(classifiers, b.classifier)
	}
	for _, a := range artifacts {
		var pom strings.Builder
		values := map[string]any{"Name": a.name, "Version": version.Number, "Classifiers": classifiers}
		if err := poms.ExecuteTemplate(&pom, a.name, values); err != nil {
			return nil, err
		}
		repository = append(repository, mavenFile(a.name, ".pom", []byte(pom.String()))...)

		jars, err := a.jars(source, classes, builds)
		if err != nil {
			return nil, err
		}
		for _, j := range jars {
			data, err := j.zipped(source, a.name)
			if err != nil {
				return nil, err
			}
			repository = append(repository, mavenFile(a.name, j.suffix+".jar", data)...)
		}
	}
	return repository, nil
}

// A jar is one archive of an artifact.
type jar struct {
	suffix string // empty, or a hyphen and the classifier
	files  []file
}

func (a artifact) jars(source, classes fs.FS, builds []build) ([]jar, error) {
	jars := []jar{{}}
	if a.name == programArtifact {
		for _, b := range builds {
			program := b.file(path.Join(javaRoot, "bin", b.classifier) + "/")
			about := fmt.Appendf(nil, "%x %d", sha256.Sum256(program.data), len(program.data))
			jars = append(jars, jar{"-" + b.classifier, []file{program, {program.name + ".id", about, 0o644}}})
		}
	}
	if a.javaPackage == "" {
		return jars, nil
	}
	compiled, noClasses := collect(classes, a.javaPackage+"/", a.javaPackage+"/*.class")
	sources, noSources := collect(source, a.javaPackage+"/", javaSources+a.javaPackage+"/*.java")
	var resources []file
	var noResources error
	if a.resources != "" {
		resources, noResources = collect(source, a.resources+"/", "packages/jvm/src/main/resources/"+a.resources+"/*")
	}
	return []jar{{"", append(resources, compiled...)}, {"-sources", sources}}, errors.Join(noClasses, noSources, noResources)
}

func (j jar) zipped(source fs.FS, artifact string) ([]byte, error) {
	license, err := collect(source, "META-INF/", "LICENSE")
	if err != nil {
		return nil, err
	}
	module := "io.github." + strings.ReplaceAll(artifact+j.suffix, "-", ".")
	manifest := "Manifest-Version: 1.0\r\nAutomatic-Module-Name: " + module + "\r\nImplementation-Version: " + version.Number + "\r\n"
	return zipped(append([]file{{"META-INF/MANIFEST.MF", []byte(manifest), 0o644}, license[0]}, j.files...))
}

// mavenFile returns a file of an artifact, and the checksum that Maven compares it with.
func mavenFile(artifact, suffix string, data []byte) []file {
	name := path.Join("maven", javaRoot, artifact, version.Number, artifact+"-"+version.Number+suffix)
	return []file{{name, data, 0o644}, {name + ".sha1", fmt.Appendf(nil, "%x", sha1.Sum(data)), 0o644}}
}
