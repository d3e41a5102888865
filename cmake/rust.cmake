# Builds a Rust crate with Cargo. Nothing is downloaded: run `cargo fetch --locked` first, as scripts/setup does.
find_program(QUEEN_CARGO cargo REQUIRED)
set(QUEEN_CARGO_HOME "" CACHE PATH "Where Cargo has downloaded the crates; empty for Cargo's default")
set(QUEEN_CARGO_TARGET_DIR ${PROJECT_BINARY_DIR}/cargo CACHE PATH "Where Cargo builds; build trees may share it")
set(QUEEN_CARGO_TARGET "" CACHE STRING "The target triple of a cross build")
set(QUEEN_CARGO_PROFILE release CACHE STRING "A profile of src/Cargo.toml")

# queen_add_rust_library(<name> <directory>)
# Adds the target <name> for the staticlib crate of that name in <directory>, and the crates below it.
function(queen_add_rust_library name directory)
  # Cargo finds rustc on PATH, and rustc finds the C compiler that links the build scripts there.
  cmake_path(GET QUEEN_CARGO PARENT_PATH tools)
  set(environment --modify PATH=path_list_prepend:${tools})
  if(QUEEN_CARGO_HOME)
    list(APPEND environment CARGO_HOME=${QUEEN_CARGO_HOME})
  endif()
  if(QUEEN_CARGO_TARGET)
    list(APPEND environment CARGO_BUILD_TARGET=${QUEEN_CARGO_TARGET} TARGET_CC=${CMAKE_C_COMPILER} TARGET_AR=${CMAKE_AR})
  endif()
  cmake_path(APPEND QUEEN_CARGO_TARGET_DIR ${QUEEN_CARGO_TARGET} ${QUEEN_CARGO_PROFILE} OUTPUT_VARIABLE built)

  set(archive ${CMAKE_CURRENT_BINARY_DIR}/lib${name}.a)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${directory}/*.rs ${directory}/Cargo.toml)
  add_custom_command(
    OUTPUT ${archive}
    COMMAND ${CMAKE_COMMAND} -E env ${environment}
            ${QUEEN_CARGO} build --profile ${QUEEN_CARGO_PROFILE} --locked --offline --quiet
            --target-dir ${QUEEN_CARGO_TARGET_DIR}
    COMMAND ${CMAKE_COMMAND} -E copy ${built}/lib${name}.a ${archive}
    DEPENDS ${directory}/Cargo.lock ${sources}
    WORKING_DIRECTORY ${directory}
    COMMENT "Building Rust library ${name}"
    VERBATIM)
  add_custom_target(${name}_archive DEPENDS ${archive})

  add_library(${name} INTERFACE)
  add_dependencies(${name} ${name}_archive)
  target_link_libraries(${name} INTERFACE ${archive} Threads::Threads ${CMAKE_DL_LIBS})
endfunction()
