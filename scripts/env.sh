# shellcheck shell=bash
# `source scripts/env.sh` puts the tools that scripts/setup installed on PATH.
PATH=$(cd "$(dirname "${BASH_SOURCE[0]:-$0}")/.." && pwd -P)/.toolchain/bin:$PATH
export PATH PYTHONNOUSERSITE=1
unset JAVA_HOME PYTHONDONTWRITEBYTECODE PYTHONHOME PYTHONPATH
# The demo and the tests talk to servers on loopback, with keys of their own.
export no_proxy=127.0.0.1,localhost,${no_proxy:-${NO_PROXY:-}}
unset AWS_PROFILE AWS_DEFAULT_PROFILE
# Some tests open more files than the usual soft limit of 1,024 allows.
ulimit -Sn "$(ulimit -Hn)"
