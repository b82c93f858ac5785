// The same project for Gradle, with JUnit 6 and a newer Kafka client.
plugins { java }

repositories {
    exclusiveContent {
        forRepository { maven("../seglog/dist/maven") }
        filter { includeGroup("io.github.seglog") }
    }
    mavenCentral()
}

dependencies {
    testImplementation("io.github.seglog:seglog-junit:0.11.0")
    testImplementation("org.apache.kafka:kafka-clients:4.4.0")
    testImplementation("org.junit.jupiter:junit-jupiter:6.1.3")
    testImplementation("org.junit.platform:junit-platform-launcher")
}

tasks.test {
    useJUnitPlatform()
    testLogging { // without this, warnings, causes and the broker's log are only in the test report
        events("failed", "standard_error")
        setExceptionFormat("full")
    }
}

tasks.test {
    exclude("**/*$*") // ExtensionTest runs its nested classes itself
    maxParallelForks = 2
}
