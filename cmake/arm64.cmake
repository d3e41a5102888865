# The toolchain file for what `scripts/setup --arm64` installs.
file(REAL_PATH ${CMAKE_CURRENT_LIST_DIR}/../.toolchain/arm64 cross)
set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR aarch64)
set(CMAKE_C_COMPILER ${cross}/tools/bin/aarch64-conda-linux-gnu-gcc)
set(CMAKE_CXX_COMPILER ${cross}/tools/bin/aarch64-conda-linux-gnu-g++)
set(QUEEN_CARGO_TARGET aarch64-unknown-linux-gnu)

# The libraries need their own libstdc++, which is newer than the compiler's.
set(CMAKE_EXE_LINKER_FLAGS_INIT "-L${cross}/libraries/lib -Wl,--disable-new-dtags,-rpath,${cross}/libraries/lib")

set(CMAKE_FIND_ROOT_PATH ${cross}/libraries)
set(CMAKE_FIND_ROOT_PATH_MODE_PROGRAM NEVER)
set(CMAKE_FIND_ROOT_PATH_MODE_INCLUDE ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_LIBRARY ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_PACKAGE ONLY)
set(CMAKE_CXX_STANDARD_INCLUDE_DIRECTORIES ${cross}/libraries/include)
set(ENV{PKG_CONFIG_PATH} ${cross}/libraries/lib/pkgconfig)
set(PKG_CONFIG_ARGN --static)
