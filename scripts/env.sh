# `source scripts/env.sh` puts the tools that scripts/setup installed on PATH.
PATH=$(cd "$(dirname "${BASH_SOURCE[0]:-$0}")/.." && pwd -P)/.toolchain/bin:$PATH
export PATH PYTHONNOUSERSITE=1
unset JAVA_HOME PYTHONDONTWRITEBYTECODE PYTHONHOME PYTHONPATH
