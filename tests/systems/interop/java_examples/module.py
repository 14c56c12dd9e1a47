"""Builds java/ and a user's project with Maven, outside the checkout and with a local repository of their own."""

import fcntl
import os
import re
import shutil
import sysconfig
from xml.etree import ElementTree

from bench.maven import CACHE
from tests.support.server_process import ROOT
from tests.systems.interop.java_programs import MODULE, QUICK_JVM
from tests.systems.interop.programs import build

#: Not ~/.m2, where the developer's own projects would find the module.
REPOSITORY = CACHE / "repository"
PAGE = ROOT / "docs/develop/java.md"
#: Its code continues that of the page.
REFERENCE = ROOT / "docs/reference/java.md"
PROGRAM_OPTION = f"-Dznoded.program={sysconfig.get_path('scripts')}/znoded"
DRIVERS = ("org.postgresql:postgresql:42.7.8", "org.mariadb.jdbc:mariadb-java-client:3.5.6")
JUNIT = "org.junit.jupiter:junit-jupiter-api:5.13.4"
DEPENDENCY = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>"
USERS_POM = """
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId><artifactId>application</artifactId><version>1</version>
  <properties><maven.compiler.release>8</maven.compiler.release></properties>
  <dependencies>{}</dependencies>
  <build><plugins>
    <plugin><artifactId>maven-resources-plugin</artifactId><version>3.3.1</version></plugin>
    <plugin><artifactId>maven-compiler-plugin</artifactId><version>3.14.1</version></plugin>
    <plugin><artifactId>maven-surefire-plugin</artifactId><version>3.5.4</version></plugin>
  </plugins></build>
</project>
"""
IMPORTS = """
import static org.junit.jupiter.api.Assertions.*;

import java.io.Closeable;
import java.sql.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.cache.*;
import org.apache.curator.retry.*;
import org.apache.curator.x.discovery.*;
import org.junit.jupiter.api.*;
import org.junit.jupiter.api.extension.*;
import znoded.*;
"""
PAGE_PROGRAM = """
class Page {
    static void runNextJob(long epoch) throws Exception {
        System.out.println("epoch " + epoch);
        Thread.sleep(100);
    }

    static void runNextJob(int shard, long token) throws Exception {
        System.out.println("shard " + shard);
        Thread.sleep(1_000);
    }

    public static void main(String[] arguments) throws Exception {
        String hosts = arguments[0];
        Connection database = DriverManager.getConnection(arguments[1]);
        BLOCKS
    }
}
"""


def install_module(parts, directory):
    """Run `mvn install` in a copy of java/, which also runs its JUnit tests. Return the jar."""
    directory = _copy_module(directory)
    _run_maven(parts, directory, "install")
    (jar,) = directory.glob("target/*[0-9].jar")
    return jar


def run_tests_on_znoded(parts, directory, name):
    """Run a class of JUnit tests that starts a znoded for each case, in a copy of java/. Return their report."""
    directory = _copy_module(directory)
    _run_maven(parts, directory, "test", f"-Dtest={name}", PROGRAM_OPTION)
    (report,) = directory.glob("target/surefire-reports/TEST-*.xml")
    return ElementTree.parse(report).getroot()


def _copy_module(directory):
    shutil.copy(ROOT / "LICENSE", directory)
    return shutil.copytree(MODULE, directory / "java", ignore=shutil.ignore_patterns("target"))


def run_users_project(parts, directory, curator_version):
    """Write a project with the page's dependency and code, and run `mvn test`. Return the report of FailoverTest."""
    (dependency,), (*blocks, test) = page_blocks("xml"), page_blocks("java")
    blocks += page_blocks("java", REFERENCE)
    curator = [f"org.apache.curator:curator-{part}:{curator_version}" for part in ("recipes", "x-discovery")]
    own = *curator, JUNIT, *DRIVERS
    files = {
        "pom.xml": USERS_POM.format(dependency + "".join(DEPENDENCY.format(*each.split(":")) for each in own)),
        "src/main/java/Page.java": IMPORTS + PAGE_PROGRAM.replace("BLOCKS", "".join(blocks)),
        "src/test/java/FailoverTest.java": IMPORTS + test,
    }
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    _run_maven(parts, directory, "test", PROGRAM_OPTION)
    return ElementTree.parse(directory / "target/surefire-reports/TEST-FailoverTest.xml").getroot()


def property_of(report, name):
    """Return a system property of the JVM that ran a test."""
    return report.find(f"properties/property[@name='{name}']").get("value")


def page_blocks(language, page=PAGE):
    return re.findall(rf"```{language}\n(.*?)```", page.read_text(), re.DOTALL)


def _run_maven(parts, directory, *arguments):
    (temporary := directory / "tmp").mkdir()
    flags = " ".join([*QUICK_JVM, f"-Djava.io.tmpdir={temporary}"])
    environment = os.environ | {"TMPDIR": str(temporary), "JAVA_TOOL_OPTIONS": flags}
    options = ["--batch-mode", "--quiet", "--strict-checksums", f"-Dmaven.repo.local={REPOSITORY}"]
    REPOSITORY.mkdir(parents=True, exist_ok=True)
    with (REPOSITORY / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Maven 3.8 does not lock its local repository
        build([parts.program("mvn", "maven"), *options, *arguments], directory, environment)
