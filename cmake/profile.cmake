# queen_use_profile(<program> <library>...)
# Applies QUEEN_PROFILE to static libraries of the program. GCC writes and reads the profile of an object
# beside it. Other targets keep their options, so they come from the compiler cache.
function(queen_use_profile program)
  if(NOT QUEEN_PROFILE)
    return()
  elseif(QUEEN_PROFILE STREQUAL "generate")
    set(options -fprofile-generate -fprofile-update=atomic)
    target_link_options(${program} PRIVATE -fprofile-generate)
  elseif(QUEEN_PROFILE STREQUAL "use")
    # Partial training keeps code that did not run optimised for speed. The correction is for threads that run at exit.
    set(options -fprofile-use -fprofile-partial-training -fprofile-correction -Werror=missing-profile -Werror=coverage-mismatch)
    set_target_properties(${program} ${ARGN} PROPERTIES INTERPROCEDURAL_OPTIMIZATION ON)
  else()
    message(FATAL_ERROR "QUEEN_PROFILE is '${QUEEN_PROFILE}'; it must be empty, generate or use")
  endif()

  # The optimiser's warnings depend on what it inlines, which differs from one training to the next.
  set_target_properties(${ARGN} PROPERTIES COMPILE_WARNING_AS_ERROR OFF)
  # A profile identifies functions by their file names, which ccache rewrites in only one of the stages.
  set_target_properties(${ARGN} PROPERTIES CXX_COMPILER_LAUNCHER "")
  foreach(library ${ARGN})
    target_compile_options(${library} PRIVATE ${options})
    # Every object is linked, so that each gets a profile. They precede the archives, so that the linker keeps their
    # copies of inline functions.
    target_sources(${program} PRIVATE $<TARGET_OBJECTS:${library}>)
  endforeach()
endfunction()
