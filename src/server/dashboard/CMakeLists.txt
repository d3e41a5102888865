# Builds web/ with Vite. Nothing is downloaded: run `npm ci` in web/ first, as scripts/setup does.
find_program(QUEEN_NODE node REQUIRED)
set(web ${PROJECT_SOURCE_DIR}/web)
set(generated ${CMAKE_CURRENT_BINARY_DIR}/files.cc)
file(GLOB_RECURSE web_sources CONFIGURE_DEPENDS ${web}/src/*)
add_custom_command(
  OUTPUT ${generated}
  COMMAND ${QUEEN_NODE} embed.js ${generated}
  DEPENDS ${web_sources} ${web}/embed.js ${web}/index.html ${web}/package-lock.json ${web}/vite.config.js
  WORKING_DIRECTORY ${web}
  COMMENT "Building the dashboard"
  VERBATIM)
set_source_files_properties(${generated} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

queen_add_module(dashboard
  dashboard.cc
  ${generated})
target_link_libraries(queen_dashboard PUBLIC queen_auth queen_http)
