"""Compiles and runs the Java programs, with libraries from Maven."""

from __future__ import annotations

from pathlib import Path

from bench import maven, zookeeper
from tests.systems.interop.conftest import Parts
from tests.systems.interop.programs import build

SHARED_SOURCES = Path(__file__).parent / "java"
MODULE = Path(__file__).parents[3] / "java"
MODULE_SOURCES = MODULE / "src/main/java/znoded"
#: The programs are too short to gain from the optimizing compiler or a concurrent collector.
QUICK_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")

#: The oldest and the newest Curator that the manual claims, each with its ZooKeeper client.
VARIANTS = {"oldest": ("5.0.0", "3.6.0"), "newest": ("5.9.0", zookeeper.VERSION)}
#: The releases whose client and shell have all features that the checks use.
CLIENT_VERSIONS = (zookeeper.VERSION, "3.10.0")
#: What the shell needs, and what the client of 3.10 needs for TLS.
OPTIONAL_FOR_CLIENTS = (
    "commons-cli:commons-cli:1.5.0",
    "io.netty:netty-handler:4.1.138.Final",
    "io.netty:netty-transport-native-epoll:4.1.138.Final",
)
SILENT_LOGGER = ("org.slf4j:slf4j-api:2.0.13", "org.slf4j:slf4j-nop:2.0.13")


def maven_class_path(parts: Parts, *coordinates: str) -> str:
    """Return the class path of these libraries and their dependencies. They log nothing."""
    parts.program("mvn", "maven")
    return f"{maven.jars(*coordinates, *SILENT_LOGGER, without=(*zookeeper.OTHER_LOGGERS, 'log4j:log4j'))}/*"


def curator_class_path(parts: Parts, variant: str = "newest") -> str:
    """Return the class path of Curator and ZooKeeper's client."""
    curator, client = VARIANTS[variant]
    return maven_class_path(
        parts, f"org.apache.curator:curator-recipes:{curator}", f"org.apache.zookeeper:zookeeper:{client}"
    )


def client_class_path(parts: Parts, version: str) -> str:
    """Return the class path of ZooKeeper's client and shell."""
    return maven_class_path(parts, f"org.apache.zookeeper:zookeeper:{version}", *OPTIONAL_FOR_CLIENTS)


def zookeeper_class_path(parts: Parts) -> str:
    """Return the class path of ZooKeeper's server and shell."""
    parts.program("mvn", "maven")
    return f"{zookeeper.server_jars()}/*"


def compile_java(parts: Parts, libraries: str, sources: Path, directory: Path) -> list[str]:
    """Compile a folder of sources and the shared ones into `directory`; return the command that runs a class of it."""
    files = [file for folder in (SHARED_SOURCES, sources) for file in sorted(folder.glob("*.java"))]
    return compile_files(parts, libraries, files, directory)


def compile_files(parts: Parts, libraries: str, files: list[Path], directory: Path, *options: str) -> list[str]:
    """Compile only these files, with further options for the compiler; otherwise as `compile_java`."""
    compiler = [parts.program("javac", "default-jdk-headless"), *(f"-J{flag}" for flag in QUICK_JVM), *options]
    build([*compiler, "-nowarn", "-d", str(directory), "-cp", libraries, *map(str, files)], directory)
    return [parts.program("java", "default-jre-headless"), "-Xmx256m", *QUICK_JVM, "-cp", f"{directory}:{libraries}"]
