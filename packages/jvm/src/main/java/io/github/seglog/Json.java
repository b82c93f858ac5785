package io.github.seglog;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * The JSON of the broker's commands and answers. A library would have to match the version in each user's project.
 * Values are maps, lists, strings, booleans, null and numbers. The numbers in answers are integers.
 */
final class Json {
    private final String text;
    private int position;

    private Json(String text) {
        this.text = text;
    }

    /** Returns the text of a map, or of a string, number, boolean or null. */
    static String write(Object value) {
        StringBuilder out = new StringBuilder();
        if (value instanceof Map<?, ?> map) {
            for (Map.Entry<?, ?> entry : map.entrySet()) {
                out.append(out.isEmpty() ? "" : ",").append(write(entry.getKey())).append(':').append(write(entry.getValue()));
            }
            return "{" + out + "}";
        }
        if (!(value instanceof String string)) {
            return String.valueOf(value);
        }
        for (char c : string.toCharArray()) {
            if (c < ' ' || c == '"' || c == '\\') {
                out.append(String.format("\\u%04x", (int) c));
            } else {
                out.append(c);
            }
        }
        return "\"" + out + "\"";
    }

    /** Parses an object without white space between its tokens. Returns null for any other text. */
    static Map<?, ?> readObject(String text) {
        Json parser = new Json(text);
        try {
            return parser.value() instanceof Map<?, ?> map && parser.position == text.length() ? map : null;
        } catch (IllegalArgumentException | IndexOutOfBoundsException malformed) {
            return null;
        }
    }

    private Object value() {
        if (take("{")) {
            Map<String, Object> map = new LinkedHashMap<>();
            while (!take("}")) {
                expect(map.isEmpty() ? "\"" : ",\"");
                String key = restOfString();
                expect(":");
                map.put(key, value());
            }
            return map;
        }
        if (take("[")) {
            List<Object> list = new ArrayList<>();
            while (!take("]")) {
                expect(list.isEmpty() ? "" : ",");
                list.add(value());
            }
            return list;
        }
        if (take("\"")) {
            return restOfString();
        }
        int start = position;
        while (",]}".indexOf(text.charAt(position)) < 0) {
            position++;
        }
        String word = text.substring(start, position);
        return switch (word) {
            case "true", "false" -> Boolean.valueOf(word);
            case "null" -> null;
            default -> Long.valueOf(word);
        };
    }

    private String restOfString() {
        StringBuilder out = new StringBuilder();
        while (!take("\"")) {
            if (take("\\u")) {
                out.append((char) Integer.parseInt(text, position, position + 4, 16));
                position += 4;
            } else if (take("\\")) {
                out.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(text.charAt(position++))));
            } else {
                out.append(text.charAt(position++));
            }
        }
        return out.toString();
    }

    private boolean take(String token) {
        if (!text.startsWith(token, position)) {
            return false;
        }
        position += token.length();
        return true;
    }

    private void expect(String token) {
        if (!take(token)) {
            throw new IllegalArgumentException(token);
        }
    }
}
